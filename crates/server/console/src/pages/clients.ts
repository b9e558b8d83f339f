// The client pages, which are loaded on first use.

export { ClientPage } from "./clients/detail.tsx";
export { ClientsTab } from "./clients/known_clients.tsx";
export { ClientsPage } from "./clients/list.tsx";
