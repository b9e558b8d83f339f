// Starts the console.

import { render } from "preact";

import { App } from "./app.tsx";
import { loadLanguage } from "./i18n.ts";
import { handleLinkClick } from "./router.ts";
import "./styles/base.css";
import "./styles/controls.css";
import "./styles/feedback.css";
import "./styles/dialogs.css";
import "./styles/shell.css";
import "./styles/page.css";
import "./styles/tables.css";
import "./styles/login.css";
import "./styles/overview.css";
import "./styles/configs.css";
import "./styles/manage.css";
import "./styles/call_graph.css";
import "./styles/publishing.css";
import "./styles/rollouts.css";
import "./styles/reach.css";
import "./styles/ai_registry.css";

// The browser resolves the icon's relative URL again after each navigation.
const icon = document.querySelector<HTMLLinkElement>("link[rel=icon]");
icon?.setAttribute("href", icon.href);

document.addEventListener("click", handleLinkClick);
const root = document.getElementById("app");
if (root !== null) {
  loadLanguage().then(
    () => render(<App />, root),
    () => (root.textContent = "Could not load the console. Reload the page. 无法加载控制台，请刷新页面。"),
  );
}
