// The service pages, which are bundled together and loaded on first use.

export { ServicePage } from "./naming/detail.tsx";
export { ServicesPage } from "./naming/list.tsx";
