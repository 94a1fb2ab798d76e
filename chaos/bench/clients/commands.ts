// The settings and commands that measure.py passes to a process.

import {createInterface} from "node:readline";

interface Settings {
  ports: Record<string, number>;
  receiptsIn: number;
  receiptsOut: number;
  small: unknown;
  large: unknown;
}

export interface Command {
  action: string;
  name: string;
  count: number;
  window: number;
  payload: "small" | "large" | "bytes";
  keep: boolean;
}

export const host = "127.0.0.1";
export const settings: Settings = JSON.parse(process.argv[2]);
export const payloads = {
  small: settings.small,
  large: settings.large,
  bytes: Buffer.from(Uint8Array.from({length: 1e6}, (_, i) => i % 250)),
};

/** Carries out the commands on standard input, and exits at its end. */
export async function executeCommands(actions: Record<string, (command: Command) => unknown>): Promise<never> {
  for await (const line of createInterface(process.stdin)) {
    const command: Command = JSON.parse(line);
    await actions[command.action](command);
    console.log("done");
  }
  process.exit();
}

/** Throws unless a value equals the payload of a command. */
export function checkValue(value: unknown, {payload}: Command): void {
  const isEqual =
    payload === "bytes"
      ? payloads.bytes.equals(value as Uint8Array)
      : JSON.stringify(value) === JSON.stringify(payloads[payload]);
  if (!isEqual) throw new Error(`the value differs from the payload "${payload}"`);
}
