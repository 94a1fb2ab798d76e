// Starts a browser with a new profile.
import {spawn} from "node:child_process";
import {mkdtempSync, rmSync} from "node:fs";
import {tmpdir} from "node:os";
import {join} from "node:path";

/** The flags that keep Chromium off the network. */
export const onlyLoopback = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];

/** The command that opens a URL. @type {Record<string, (profile: string) => string[]>} */
export const browsers = {
  firefox: (profile) => [process.env.KLEEBLATT_FIREFOX ?? "firefox-esr", "--headless", "--no-remote", "--profile", profile],
  webkit: () => ["xvfb-run", "--auto-servernum", process.env.KLEEBLATT_WEBKIT ?? "MiniBrowser"],
  chromium: (profile) => ["chromium", "--headless", "--no-sandbox", "--remote-debugging-port=0", ...onlyLoopback, `--user-data-dir=${profile}`],
};

/**
 * Opens a page. The browser ends with `stop` or with this process. If it ends by itself, this process fails.
 * @param {string} name
 * @param {string} url
 */
export function launch(name, url) {
  const profile = mkdtempSync(join(tmpdir(), "kleeblatt-browser-"));
  const [command, ...flags] = browsers[name](profile);
  const env = {...process.env, HOME: profile, WEBKIT_DISABLE_COMPOSITING_MODE: "1"};
  const browser = spawn(command, [...flags, url], {env, stdio: "ignore", detached: true});

  const fail = (/** @type {unknown} */ reason) => {
    console.error(`${[command, ...flags].join(" ")} has failed (${reason}): install the browser as docs/internals/testing.md describes`);
    process.exit(1);
  };
  const exit = () => process.exit(1);
  const stop = () => {
    process.off("exit", stop).off("SIGINT", exit).off("SIGTERM", exit);
    browser.off("exit", fail);
    if (browser.pid && browser.exitCode === null) process.kill(-browser.pid, "SIGKILL");
    rmSync(profile, {recursive: true, force: true, maxRetries: 5});
  };

  browser.on("error", fail).on("exit", fail);
  process.on("exit", stop).on("SIGINT", exit).on("SIGTERM", exit);
  return {pid: Number(browser.pid), stop};
}
