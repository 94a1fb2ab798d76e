// Starter plugin: limits the length of chat messages and counts those that are too long.
import { Kind, PASS, Type, Value, count, read, refuse, settings, wrong } from "./kb";

export { kb_abi, kb_buffer } from "./kb";

let longest: i64 = 0;
const tooLong = Value.text("too_long");

export function kb_init(length: i32): u64 {
  longest = settings(length).get(Value.text("longest")).int;
  return longest > 0 ? PASS : wrong("longest must be a positive number of characters");
}

export function kb_message(_length: i32): u64 {
  const message = read();
  const text = message.args.item(0);
  if (message.kind != Kind.Publish || text.type != Type.Text) return PASS;
  const letters = text.letters;
  if (letters <= longest) return PASS;
  count(tooLong);
  return refuse("com.example.too_long", letters.toString() + " characters exceed the limit of " + longest.toString());
}
