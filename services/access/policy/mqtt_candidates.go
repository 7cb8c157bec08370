package policy

import "slices"

// MQTTGrants are the allow rules of one role that let somebody read one MQTT topic. They leave out deny rules and
// addresses, so they tell only who certainly cannot read it. Appliers use them, so a change of their results needs
// a new cluster version.
type MQTTGrants struct {
	toAll  bool   // a rule applies to every holder of the role
	byName []Rule // these have a placeholder
}

// GrantsFor returns the grants for an MQTT topic. owner is NekoQ's topic that has its messages, or "".
func (d *MQTTDigest) GrantsFor(topic, owner string) (g MQTTGrants) {
	names := NameSpan(owner)
	for i := range d.entries {
		e := &d.entries[i]
		if !e.allowsReading || !e.isRelevant(topic, names) {
			continue
		}
		if !e.hasPlaceholder {
			return MQTTGrants{toAll: true}
		}

		r, _ := Parse("", e.text) // it was parsed before
		g.byName = append(g.byName, r)
	}
	return g
}

// Include reports whether a rule grants the topic to a holder of the role with that name and client ID.
func (g MQTTGrants) Include(topic, user, clientID string) bool {
	for i := range g.byName {
		// valuesOf would only rule out more names, and takes longer than the match.
		if g.byName[i].match(topic, values{user, clientID}) != noTopics {
			return true
		}
	}
	return g.toAll
}

// allowsReadingMQTT reports whether a rule of a digest can be the one that lets an MQTT client read.
func (r *Rule) allowsReadingMQTT() bool {
	actions := canRead
	if r.coversKind("system") { // admin opens the messages outside NekoQ's topics
		actions |= canAdmin
	}
	isForMQTT := len(r.Doors) == 0 || slices.Contains(r.Doors, MQTTListener)
	return !r.Deny && r.Actions&actions != 0 && isForMQTT
}
