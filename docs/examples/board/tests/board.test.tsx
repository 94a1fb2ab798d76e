// Tests the board's hook with a real node. The backend's HTTP API is a stub.
import {cleanup, renderHook, waitFor} from "@testing-library/react";
import {connect, type Session} from "kleeblatt";
import {KleeblattProvider} from "kleeblatt/react";
import {type Cluster, startCluster} from "kleeblatt/testing";
import {afterAll, afterEach, beforeAll, expect, test, vi} from "vitest";
import {type Task, useBoard} from "../src/useBoard";

const task: Task = {id: 1, title: "Write a test", stage: "planned", author: "ann"};
const patiently = {timeout: 30_000};
let cluster: Cluster;
let backend: Session;

beforeAll(async () => {
  cluster = await startCluster();
  backend = await connect(cluster.urls);
});
afterAll(async () => {
  await backend.close();
  await cluster.close();
});
afterEach(cleanup);

async function openBoard() {
  const fetch = vi.fn(async () => Response.json({version: 4, state: {title: "Test", members: ["ann"], tasks: {1: task}}}));
  vi.stubGlobal("fetch", fetch);
  const {result} = renderHook(() => useBoard(7), {wrapper: ({children}) => <KleeblattProvider urls={cluster.urls}>{children}</KleeblattProvider>});
  await waitFor(() => expect(result.current.status).toBe("live"), patiently);
  fetch.mockClear(); // a slow subscription causes a second load
  return {fetch, result};
}

test("events change the tasks in the order of their versions, without a load", async () => {
  const {fetch, result} = await openBoard();
  const added = {...task, id: 2};
  await Promise.all([
    backend.publish("app.board.7", [2, {...added, stage: "done"}], {kwargs: {version: 6}}),
    backend.publish("app.board.7", [2, added], {kwargs: {version: 5}}),
    backend.publish("app.board.7", [1, null], {kwargs: {version: 7}}),
  ]);
  await waitFor(() => expect(result.current.state?.tasks).toEqual({2: {...added, stage: "done"}}), patiently);
  expect(fetch).not.toHaveBeenCalled();
});

test("an empty event ends the board of a removed member", async () => {
  const {fetch, result} = await openBoard();
  fetch.mockResolvedValue(Response.json({detail: "Not a member."}, {status: 403}));
  await backend.publish("app.board.7");
  await waitFor(() => expect(result.current).toMatchObject({status: "ended", state: undefined, error: {message: "Not a member."}}), patiently);
});
