// The address and identity of an instance.

import type { Instance, InstanceAddress } from "../../api/services.ts";

export const instanceAddress = ({ ip, port }: InstanceAddress): string =>
  ip.includes(":") && !ip.startsWith("[") ? `[${ip}]:${port}` : `${ip}:${port}`;
export const instanceId = (instance: Instance): string => `${instance.cluster} ${instanceAddress(instance)}`;
