// Starts the console.

import { render } from "preact";

import { App } from "./app.tsx";
import { followLinks } from "./router.ts";
import "./styles/base.css";
import "./styles/components.css";
import "./styles/frame.css";
import "./styles/lists.css";
import "./styles/detail.css";
import "./styles/responsive.css";

document.addEventListener("click", followLinks);
const place = document.getElementById("app");
if (place !== null) render(<App />, place);
