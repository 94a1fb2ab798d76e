import {StrictMode} from "react";
import {createRoot} from "react-dom/client";
import {App} from "./App";
import "./style.css";

const nodes: string[] = await (await fetch("/api/nodes")).json();
const board = Number(new URLSearchParams(location.search).get("board") ?? 1);

createRoot(document.getElementById("root")!).render(
  <StrictMode>
    <App nodes={nodes} board={board} />
  </StrictMode>,
);
