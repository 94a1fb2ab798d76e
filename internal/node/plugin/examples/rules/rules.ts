// Allows or refuses requests based on their arguments. docs/build/plugins.md describes the rules.
import { Message, PASS, Type, Value, read, refuse, settings, wrong } from "./kb";

export { kb_abi, kb_buffer } from "./kb";

/** What has to be true of an argument. */
class Condition {
  path: Value[] = [];
  own: bool = false;
  is: Value = Value.none;
  among: Value = Value.none;
  min: Value = Value.none;
  max: Value = Value.none;

  fits(message: Message): bool {
    const value = this.argument(message);
    if (this.own && !value.equals(message.authid)) return false;
    if (this.is.type != Type.None && !this.is.equals(value)) return false;
    if (this.min.type != Type.None && !(value.isNumber && value.float >= this.min.float)) return false;
    if (this.max.type != Type.None && !(value.isNumber && value.float <= this.max.float)) return false;
    if (this.among.type == Type.None) return true;
    for (let i = 0; i < this.among.length; i++) if (this.among.item(i).equals(value)) return true;
    return false;
  }

  /** The argument that the path leads to: a position or a keyword, and then keys or positions inside. */
  private argument(message: Message): Value {
    const first = position(this.path[0]);
    let value = first >= 0 ? message.args.item(first) : message.kwargs.get(this.path[0]);
    for (let i = 1; i < this.path.length; i++) {
      value = value.type == Type.List ? value.item(position(this.path[i])) : value.get(this.path[i]);
    }
    return value;
  }
}

class Rule {
  uri: Value = Value.none;
  roles: Value[] = [];
  where: Condition[] = [];
  allow: bool = false;
  text: string = "not authorized with these arguments";

  fits(message: Message): bool {
    const below = this.uri.length == 0 || load<u8>(this.uri.end - 1) == 0x2e; // a dot
    if (!(below ? message.uri.startsWith(this.uri) : message.uri.equals(this.uri))) return false;
    if (this.roles.length > 0) {
      let has = false;
      for (let i = 0; i < this.roles.length; i++) has = has || this.roles[i].equals(message.role);
      if (!has) return false;
    }
    for (let i = 0; i < this.where.length; i++) if (!this.where[i].fits(message)) return false;
    return true;
  }
}

const rules: Rule[] = [];
let fault = "";

export function kb_init(length: i32): u64 {
  const list = settings(length).get(Value.text("rules"));
  if (list.type != Type.List || list.length == 0) return wrong("no rules are configured; use rules: [{uri: URI, allow: true}]");
  for (let i = 0; i < list.length && fault == ""; i++) rules.push(readRule(list.item(i)));
  return fault == "" ? PASS : wrong(fault);
}

export function kb_message(_length: i32): u64 {
  const message = read();
  for (let i = 0; i < rules.length; i++) {
    const rule = rules[i];
    if (rule.fits(message)) return rule.allow ? PASS : refuse("wamp.error.not_authorized", rule.text);
  }
  return PASS;
}

/** The number that a text is, or -1. */
function position(text: Value): i32 {
  let n = 0;
  for (let i = 0; i < text.length; i++) {
    const digit = <i32>load<u8>(text.start + i) - 0x30;
    if (digit < 0 || digit > 9 || i > 5) return -1;
    n = 10 * n + digit;
  }
  return n;
}

/** Checks the type of a setting. */
function typed(value: Value, type: Type, key: string, what: string): Value {
  if (value.type != type && fault == "") fault = key + " must be " + what;
  return value;
}

function readRule(map: Value): Rule {
  const rule = new Rule();
  let decided = false;
  typed(map, Type.Map, "rules", "a list of rules: {uri: URI, allow: true}");
  for (let i = 0; i < map.length && fault == ""; i++) {
    const key = map.key(i).toString();
    const value = map.get(map.key(i));
    if (key == "uri") rule.uri = typed(value, Type.Text, key, "a URI, or a prefix that ends with a dot");
    else if (key == "role" && value.type == Type.Text) rule.roles.push(value);
    else if (key == "role") {
      typed(value, Type.List, key, "a role, or a list of roles");
      for (let n = 0; n < value.length; n++) rule.roles.push(typed(value.item(n), Type.Text, key, "texts"));
    } else if (key == "allow") {
      decided = true;
      rule.allow = typed(value, Type.Bool, key, "true or false").int == 1;
    } else if (key == "text") rule.text = typed(value, Type.Text, key, "a string").toString();
    else if (key == "where") {
      typed(value, Type.Map, key, "a map of arguments to conditions");
      for (let n = 0; n < value.length && fault == ""; n++) rule.where.push(readCondition(value.key(n), value.get(value.key(n))));
    } else fault = "unknown rule key " + key + "; valid keys are uri, role, where, allow and text";
  }
  if (fault == "" && (!decided || rule.uri.type == Type.None)) fault = "a rule needs uri and allow";
  return rule;
}

function readCondition(path: Value, value: Value): Condition {
  const c = new Condition();
  const parts = path.toString().split(".");
  for (let i = 0; i < parts.length; i++) c.path.push(Value.text(parts[i]));
  if (value.type != Type.Map) {
    c.is = value;
    return c;
  }
  for (let i = 0; i < value.length && fault == ""; i++) {
    const key = value.key(i).toString();
    const v = value.get(value.key(i));
    if (key == "own") c.own = typed(v, Type.Bool, key, "true").int == 1;
    else if (key == "in") c.among = typed(v, Type.List, key, "a list of values");
    else if (key == "min" || key == "max") {
      if (!v.isNumber) fault = key + " must be a number";
      if (key == "min") c.min = v;
      else c.max = v;
    } else fault = "unknown condition " + key + "; use a value, own, in, min or max";
  }
  return c;
}
