import {useRef} from "react";
import {Avatar} from "./Avatar";
import type {Write} from "./Board";
import {Entry} from "./Entry";
import type {Stage, Task} from "./useBoard";

const stages: Stage[] = ["planned", "doing", "done"];
const labels: Record<Stage, string> = {planned: "Planned", doing: "In progress", done: "Done"};
const doubleClickTime = 600;

export function Tasks({tasks, write}: {tasks: Task[]; write: Write}) {
  // When a card leaves, the next one slides under the pointer, and must not get the second half of a double click.
  const lastClickAt = useRef(-Infinity);
  const writeOnClick: Write = async (...request) => {
    if (performance.now() - lastClickAt.current < doubleClickTime) return false;
    lastClickAt.current = performance.now();
    return write(...request);
  };

  return stages.map((stage) => {
    const cards = tasks.filter((task) => task.stage === stage);
    return (
      <section
        key={stage}
        className={`column ${stage}`}
        aria-label={labels[stage]}
        onDragOver={(event) => event.dataTransfer.types.includes("task") && event.preventDefault()}
        onDrop={(event) => write("PATCH", `tasks/${Number(event.dataTransfer.getData("task"))}`, {stage})}
      >
        <h2>
          {labels[stage]} <span className="count">{cards.length}</span>
        </h2>
        {cards.map((task) => (
          <Card key={task.id} task={task} write={writeOnClick} />
        ))}
        {stage === "planned" && <Entry placeholder="Add a task" maxLength={200} onEnter={(title) => write("POST", "tasks", {title})} />}
      </section>
    );
  });
}

function Card({task, write}: {task: Task; write: Write}) {
  const moveButton = (step: number, arrow: string) => {
    const stage = stages[stages.indexOf(task.stage) + step];
    return (
      stage && (
        <button aria-label={`Move to ${labels[stage]}`} onClick={() => write("PATCH", `tasks/${task.id}`, {stage})}>
          {arrow}
        </button>
      )
    );
  };
  return (
    <article data-id={task.id} data-stage={task.stage} draggable onDragStart={(event) => event.dataTransfer.setData("task", `${task.id}`)}>
      <h3>{task.title}</h3>
      <footer>
        <Avatar name={task.author} />
        <small>#{task.id}</small>
        {moveButton(-1, "←")}
        {moveButton(1, "→")}
        <button aria-label="Delete" onClick={() => write("DELETE", `tasks/${task.id}`)}>
          ×
        </button>
      </footer>
    </article>
  );
}
