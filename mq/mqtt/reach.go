package mqtt

import (
	"slices"
	"strings"

	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/replica"
)

// Topics returns NekoQ's present topics, for the rules on MQTT's filters. It needs no Service.
func Topics(r replica.Replica) auth.TopicMap {
	topo, _ := r.Current(topology.Index).(*topology.Topology)
	return topicMap{topo}
}

type topicMap struct{ topology *topology.Topology }

// Reach implements auth.TopicMap.
func (m topicMap) Reach(filter string) (reach auth.Reach) {
	patterns := mqtttopic.Patterns(filter)
	switch root := topology.FirstToken(patterns[0]); {
	case root == "*" || root == ">":
		return auth.Reach{AnyTopic: true, Outside: true}
	case mqtttopic.IsReserved(root):
		return auth.Reach{Outside: true, OnlyMQTT: true}
	}

	for _, pattern := range patterns {
		name := mqtttable.TopicOf(m.topology, pattern)
		if name != "" {
			reach.Topics = append(reach.Topics, name)
		}
		reach.Topics = append(reach.Topics, m.topology.StreamsCapturing(pattern)...)
		reach.Outside = reach.Outside || name == "" || !m.ownsAll(name, pattern)
	}

	slices.Sort(reach.Topics)
	reach.Topics = slices.Compact(reach.Topics)
	return reach
}

// isWithinOne reports whether a single topic owns the pattern of a filter.
func (m topicMap) isWithinOne(filter string) bool {
	pattern := mqtttopic.Subject(filter)
	return m.ownsAll(mqtttable.TopicOf(m.topology, pattern), pattern)
}

// ownsAll reports whether a topic owns all subjects of a pattern.
func (m topicMap) ownsAll(name, pattern string) bool {
	topic, _ := m.topology.GetTopic(name)
	return slices.ContainsFunc(topic.Subjects(name), func(own string) bool { return covers(own, pattern) })
}

// covers reports whether one NATS pattern matches all subjects of another.
func covers(wide, narrow string) bool {
	for {
		w, restOfWide, moreInWide := strings.Cut(wide, ".")
		n, restOfNarrow, moreInNarrow := strings.Cut(narrow, ".")
		switch {
		case w == ">":
			return true
		case n == ">", w != n && w != "*", moreInWide != moreInNarrow:
			return false
		case !moreInWide:
			return true
		}
		wide = restOfWide
		narrow = restOfNarrow
	}
}
