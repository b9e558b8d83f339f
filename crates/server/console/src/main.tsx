// Starts the console.

import { render } from "preact";

import { App } from "./app.tsx";
import { handleLinkClick } from "./router.ts";
import "./styles/base.css";
import "./styles/components.css";
import "./styles/frame.css";
import "./styles/lists.css";
import "./styles/detail.css";
import "./styles/responsive.css";

document.addEventListener("click", handleLinkClick);
const root = document.getElementById("app");
if (root !== null) render(<App />, root);
