import react from "@vitejs/plugin-react";
import {defineConfig} from "vitest/config";

export default defineConfig({
  plugins: [react()],
  server: {proxy: {"/api": "http://127.0.0.1:8000"}},
  test: {environment: "happy-dom", testTimeout: 60_000, hookTimeout: 60_000},
});
