package logtail

import (
	"cmp"
	"slices"
	"time"

	"nekoq/services/record"
)

// Gap is a period in which an event log had messages that its changes lack.
type Gap struct {
	Topic string    `json:"topic,omitempty"` // "" stands for any log
	From  time.Time `json:"from"`
	To    time.Time `json:"to"`
	// Open says that the gap lasts beyond To, up to the next complete full backup. Otherwise the log had removed
	// those messages by To, so later moments do not need them.
	Open bool `json:"open,omitempty"`
}

// Fields defines the stored encoding.
func (g *Gap) Fields(c *record.Codec) {
	c.String(&g.Topic)
	c.Time(&g.From)
	c.Time(&g.To)
	c.Bool(&g.Open)
}

// Concerns reports whether the gap may be of a topic.
func (g *Gap) Concerns(topic string) bool { return g.Topic == "" || g.Topic == topic }

// join returns a gap that covers both.
func (g *Gap) join(other Gap) Gap {
	joined := *g
	if other.Topic != g.Topic {
		joined.Topic = ""
	}
	if other.From.Before(g.From) {
		joined.From = other.From
	}
	if other.To.After(g.To) {
		joined.To = other.To
	}
	joined.Open = g.Open || other.Open
	return joined
}

// MaxGaps limits the result of MergeGaps, which every segment repeats.
const MaxGaps = 20

// MergeGaps returns gaps that cover all of two lists, in the order of their beginnings. It changes neither list.
// Beyond MaxGaps, it joins those that are closest.
func MergeGaps(a, b []Gap) (merged []Gap) {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y Gap) int { return cmp.Or(x.From.Compare(y.From), cmp.Compare(x.Topic, y.Topic)) })

	for _, gap := range all {
		overlaps := func(earlier Gap) bool { return earlier.Concerns(gap.Topic) && !earlier.To.Before(gap.From) }
		if i := slices.IndexFunc(merged, overlaps); i >= 0 {
			merged[i] = merged[i].join(gap)
		} else {
			merged = append(merged, gap)
		}
	}

	for len(merged) > MaxGaps {
		i := closestPair(merged)
		merged = slices.Replace(merged, i, i+2, merged[i].join(merged[i+1]))
	}
	return merged
}

// closestPair returns the position of the gap that ends the shortest time before the next one begins.
func closestPair(gaps []Gap) (closest int) {
	distance := func(i int) time.Duration { return gaps[i+1].From.Sub(gaps[i].To) }
	for i := range len(gaps) - 1 {
		if distance(i) < distance(closest) {
			closest = i
		}
	}
	return closest
}
