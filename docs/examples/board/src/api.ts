import {SignedOut} from "kleeblatt";
import {FinalError} from "kleeblatt/sync";

/** fetch reports a network failure as a TypeError, with a text that is not meant for users. */
function explainFailure(error: unknown): never {
  throw error instanceof TypeError ? new Error("The server did not respond. Check your connection, and try again.") : error;
}

/** Sends a request to the backend. The header X-User stands in for your login. */
export async function request<T = void>(method: string, path: string, body?: unknown, signal?: AbortSignal): Promise<T> {
  const headers = {"Content-Type": "application/json", "X-User": sessionStorage.getItem("user") ?? ""};
  const response = await fetch(`/api/${path}`, {method, headers, body: JSON.stringify(body), signal, cache: "no-store"}).catch(explainFailure);
  if (response.ok) return response.json();
  const {detail} = await response.json().catch(() => ({}));
  const message = typeof detail === "string" ? detail : `The request has failed with status ${response.status}.`;
  if (response.status === 401) throw new SignedOut(message);
  throw response.status === 403 ? new FinalError(message) : new Error(message);
}

export const ticket = () => request<string>("GET", "token");
