// The rollout pages, which are bundled together and loaded on first use.

export { RolloutPage } from "./rollouts/detail.tsx";
export { RolloutsPage } from "./rollouts/list.tsx";
