import {KleeblattProvider} from "kleeblatt/react";
import {useState} from "react";
import {ticket} from "./api";
import {Avatar} from "./Avatar";
import {Board} from "./Board";

export function App({nodes, board}: {nodes: string[]; board: number}) {
  // Each tab has its own sessionStorage, so two tabs can be two users.
  const [user, setUser] = useState(sessionStorage.getItem("user"));

  function signIn(name: string | null) {
    sessionStorage.clear();
    if (name) sessionStorage.setItem("user", name);
    setUser(name);
  }

  return (
    <KleeblattProvider urls={nodes} user={user} auth={{ticket}}>
      {user ? <Board board={board} user={user} onSignOut={() => signIn(null)} /> : <SignIn onSignIn={signIn} />}
    </KleeblattProvider>
  );
}

function SignIn({onSignIn}: {onSignIn: (name: string) => void}) {
  return (
    <main className="notice">
      <h1>Sign in</h1>
      <p>Choose a user. Then open a second tab, and choose another one.</p>
      <div className="users">
        {["ann", "bob", "cleo", "dan"].map((name) => (
          <button key={name} className="name" onClick={() => onSignIn(name)}>
            <Avatar name={name} /> {name}
          </button>
        ))}
      </div>
    </main>
  );
}
