import type * as api from "../kleeblatt.js";
import type {ResumeResult} from "./resume.ts";

export interface ResumeProgress extends ResumeResult {
  /** The client has not called resume yet, because it is still retrying a kept subscription. */
  delayed?: boolean;
}

/**
 * Returns the status for a new connection, or for gaps on the current one. `resume` is undefined if
 * no topic is kept.
 */
export function connectedStatus(
  {url, polls}: {url: string; polls: boolean},
  from: string | undefined,
  gaps: api.Gap[],
  resume?: ResumeProgress,
): api.Status {
  const {replayed: events = 0, pending = false, delayed = false} = resume ?? {};
  const loss = gaps.find((gap) => !gap.complete);
  let text = `connected to ${url}`;
  if (polls) text += " by long polling";
  if (loss) text += `: events of ${loss.topics[0]} may be missing (${loss.reason})`;
  else if (pending) text += `: ${events} events replayed, more may follow`;
  else if (resume) text += `: ${events} events replayed, none missing`;

  let complete;
  if (loss) complete = false;
  else if (resume && !delayed) complete = true;

  const transport = polls ? "longpoll" : "websocket";
  const reason = (loss ?? gaps[0])?.reason;
  return {state: "connected", text, url, transport, from, complete, events, pending, gaps, reason};
}
