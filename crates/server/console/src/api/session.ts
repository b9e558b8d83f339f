// API for login and logout.

import { endSession } from "../session.ts";

export { changePassword, loadAuthState, logIn } from "./server.ts";

export function logOut(): Promise<void> {
  return Promise.resolve(endSession());
}
