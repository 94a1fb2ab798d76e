import {type InputHTMLAttributes, type ReactNode, useState} from "react";

interface Props extends InputHTMLAttributes<HTMLInputElement> {
  /** Returns false to keep the text, so that the user can try again. */
  onEnter: (text: string) => boolean | Promise<boolean>;
  children?: ReactNode;
}

/** A form with one line of text. */
export function Entry({onEnter, children, ...input}: Props) {
  const [text, setText] = useState("");
  return (
    <form
      onSubmit={async (event) => {
        event.preventDefault();
        if (!text.trim()) return;
        setText("");
        if (!(await onEnter(text.trim()))) setText((typed) => typed || text);
      }}
    >
      <input {...input} aria-label={input.placeholder} value={text} onChange={(event) => setText(event.target.value)} />
      {children}
    </form>
  );
}
