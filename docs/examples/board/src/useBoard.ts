import {useSync} from "kleeblatt/react";
import {request} from "./api";

export type Stage = "planned" | "doing" | "done";

export interface Task {
  id: number;
  title: string;
  stage: Stage;
  author: string;
}

export interface BoardState {
  title: string;
  members: string[];
  tasks: Record<number, Task>;
}

export function useBoard(board: number) {
  return useSync<BoardState, [id: number, task: Task | null]>(`app.board.${board}`, {
    load: ({signal}) => request("GET", `boards/${board}`, undefined, signal),
    apply(state, {args: [id, task]}) {
      const {[id]: _, ...others} = state.tasks;
      return {...state, tasks: task ? {...others, [id]: task} : others};
    },
  });
}
