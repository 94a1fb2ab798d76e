package clientcheck

import (
	"fmt"
	"maps"
	"reflect"
)

// outdatedMembers compares the latest list of a room with the users that have joined its topic.
func (c *Checker) outdatedMembers(room *command) []string {
	states := map[string]any{}
	isMember := map[string]bool{}
	mayLinger := map[string]bool{}
	for _, cmd := range c.commands {
		join := cmd
		if cmd.op == "update" {
			join = cmd.target
		}
		if join.op != "join" || join.topic() != room.topic() {
			continue
		}
		user := text(join.client.connect.fields["user"])
		if cmd.succeeded && cmd.fields["state"] != nil {
			states[user] = cmd.fields["state"]
		}
		isMember[user] = isMember[user] || join.isOpen()
		// The member of a lost session stays for resume_grace, which is longer than a run.
		mayLinger[user] = mayLinger[user] || !c.isUndisturbed(join.client, period{join.issuedAt, c.now})
	}
	maps.DeleteFunc(states, func(user string, _ any) bool { return !isMember[user] })
	shown := map[string]any{}
	for _, member := range list(room.lastShown["members"]) {
		if user := text(dict(member)["authid"]); isMember[user] || !mayLinger[user] {
			shown[user] = dict(member)["state"]
		}
	}
	if reflect.DeepEqual(shown, states) {
		return nil
	}
	return []string{fmt.Sprintf("%s shows the members %v instead of %v", room.name, shown, states)}
}

// Database returns the state that a sync of this topic has to reach. Its version is its length.
func (c *Checker) Database(topic string) []any {
	state := []any{}
	for _, p := range c.byTopic[topic] {
		state = append(state, float64(p.number))
	}
	return state
}

// checkView requires that a sync shows a state that the database has had.
func (c *Checker) checkView(sync *command) {
	state := list(sync.lastShown["state"])
	database := c.Database(sync.topic())
	if len(state) > 0 && !reflect.DeepEqual(state, database[:min(len(state), len(database))]) {
		c.violate("%s shows the state %v, which the database never had", sync.name, state)
	}
}

func (c *Checker) isSynced(sync *command) bool {
	view := sync.lastShown
	return view["status"] == "live" && view["error"] == nil && len(list(view["state"])) == len(c.Database(sync.topic()))
}

// checkItem requires that a stream has each of its items once and in order, and then its result.
func (c *Checker) checkItem(stream *command, item Fields) {
	isResultDue := stream.itemsRead == argument(stream.fields, 1)
	if integer(item["value"]) != stream.itemsRead || isResultDue != (item["done"] == true) {
		c.violate("%s returns %v after %d items", stream.name, item, stream.itemsRead)
	}
	stream.itemsRead++
}

func (c *Checker) recordInvocation(registration *command, number int) {
	c.invocations[number]++
	if registration.option("resumable") == true && c.invocations[number] > 1 {
		c.violate("%s runs the stream %d twice", registration.name, number)
	}
	if registration.fields["unretried"] == true && c.invocations[number] > 1 {
		c.violate("%s runs the call %d twice", registration.name, number)
	}
}
