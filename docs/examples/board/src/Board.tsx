import {useStatus} from "kleeblatt/react";
import {useState} from "react";
import {request} from "./api";
import {Assistant} from "./Assistant";
import {Avatar} from "./Avatar";
import {Cursors} from "./Cursors";
import {Members} from "./Members";
import {Tasks} from "./Tasks";
import {useBoard} from "./useBoard";

/** Sends a change of the board, and reports whether it has succeeded. The page shows it when its event arrives. */
export type Write = (method: string, path: string, body?: unknown) => Promise<boolean>;

export function Board({board, user, onSignOut}: {board: number; user: string; onSignOut: () => void}) {
  const {status, state, error} = useBoard(board);
  const connection = useStatus();
  const [failure, setFailure] = useState("");

  const write: Write = async (method, path, body) => {
    setFailure("");
    try {
      await request(method, `boards/${board}/${path}`, body);
      return true;
    } catch (e) {
      setFailure((e as Error).message);
      return false;
    }
  };

  if (!state) {
    return (
      <main className="notice">
        <h1>{status === "ended" ? "No access to this board" : "Loading…"}</h1>
        {status === "ended" && <p>Ask one of its members to add you, and then reload the page.</p>}
        <small>{error?.message}</small>
        <button onClick={onSignOut}>Sign out</button>
      </main>
    );
  }
  return (
    <div className="board">
      <header>
        <h1>{state.title}</h1>
        <span role="status" className={`status ${status}`} title={connection.text}>
          {status === "live" ? "Live" : connection.state === "connected" ? "Catching up" : "Reconnecting"}
        </span>
        <span className="me name">
          <Avatar name={user} /> {user}
        </span>
        <button onClick={onSignOut}>Sign out</button>
      </header>
      <Cursors board={board} user={user}>
        <Tasks tasks={Object.values(state.tasks)} write={write} />
      </Cursors>
      <aside>
        <Members board={board} user={user} members={state.members} write={write} />
        <Assistant board={board} />
      </aside>
      {failure && (
        <p className="failure">
          <span role="alert">{failure}</span> <button onClick={() => setFailure("")}>Dismiss</button>
        </p>
      )}
    </div>
  );
}
