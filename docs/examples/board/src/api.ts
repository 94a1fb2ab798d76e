import {SignedOut} from "kleeblatt";
import {FinalError} from "kleeblatt/sync";

/** Sends a request to the backend. The header X-User stands in for your login. */
export async function request<T = void>(method: string, path: string, body?: unknown, signal?: AbortSignal): Promise<T> {
  const headers = {"Content-Type": "application/json", "X-User": sessionStorage.getItem("user") ?? ""};
  const response = await fetch(`/api/${path}`, {method, headers, body: JSON.stringify(body), signal, cache: "no-store"});
  if (response.ok) return response.json();
  const {detail} = await response.json().catch(() => ({}));
  const message = typeof detail === "string" ? detail : `The request has failed with status ${response.status}.`;
  if (response.status === 401) throw new SignedOut(message);
  throw response.status === 403 ? new FinalError(message) : new Error(message);
}

export const ticket = () => request<string>("GET", "token");
