// Lets a console from CONSOLE_FILES run against a server binary that has neither sessions nor error codes.

/** Runs in the page. Emulates the session routes with a token in local storage. */
export function emulateSessions() {
  const send = globalThis.fetch;
  const saved = () => JSON.parse(localStorage.getItem("test.login") ?? "{}");
  const session = () => Response.json({ user: saved().username ?? null, cluster: "" });
  const withCode = async (response) => {
    if (response.ok || response.headers.has("Quorate-Error")) return response;
    const text = await response.text();
    const phrases = {
      "Code: 401": "unauthenticated",
      "Code: 403": "permission_denied",
      "User not found": "invalid_credentials",
      "no leader": "no_leader",
      "notify majority": "no_quorum",
      "outcome unknown": "outcome_unknown",
      "already exist": "already_exists",
    };
    const code = Object.entries(phrases).find(([phrase]) => text.includes(phrase))?.[1] ?? "other";
    if (code === "unauthenticated") localStorage.removeItem("test.login");
    return new Response(text, { status: response.status, headers: { "Quorate-Error": code } });
  };
  const store = async (response) => {
    if (!response.ok) return withCode(response);
    localStorage.setItem("test.login", await response.text());
    return session();
  };
  globalThis.fetch = async (url, options = {}) => {
    if (url === "/quorate/v1/login/end") return store(await send(url, options));
    if (url === "/quorate/v1/session") {
      if (options.method === "DELETE") localStorage.removeItem("test.login");
      if (options.method !== "POST") return session();
      return store(await send("/v3/auth/user/login", { method: "POST", body: new URLSearchParams(JSON.parse(options.body)) }));
    }
    const headers = new Headers(options.headers);
    const user = new URLSearchParams(headers.get("Quorate-Console") ?? "").get("user");
    if (user === saved().username) headers.set("Authorization", `Bearer ${saved().accessToken}`);
    return withCode(await send(url, { ...options, headers }));
  };
}
