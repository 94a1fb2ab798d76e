//! Starter plugin: limits the length of chat messages and counts those that are too long.
mod kb;

use kb::{Kind, Message, Plugin, Value, Verdict};

struct Chat {
    longest: usize,
}

kb::export!(Chat);

impl Plugin for Chat {
    fn new(settings: Value<'static>) -> Result<Self, String> {
        let longest = match settings {
            Value::Map(m) => m.get("longest").and_then(|v| v.int()),
            _ => None,
        };
        match longest {
            Some(n) if n > 0 => Ok(Chat { longest: n as usize }),
            _ => Err("longest must be a positive number of characters".into()),
        }
    }

    fn judge(&mut self, message: &Message) -> Verdict {
        if message.kind != Kind::Publish {
            return Verdict::Pass;
        }
        let text = message.payload().and_then(|p| p.args.get(0)).and_then(|v| v.text());
        let letters = text.map_or(0, |t| t.chars().count());
        if letters <= self.longest {
            return Verdict::Pass;
        }
        kb::count("too_long", 1);
        kb::refuse("com.example.too_long", format!("{} characters exceed the limit of {}", letters, self.longest))
    }
}
