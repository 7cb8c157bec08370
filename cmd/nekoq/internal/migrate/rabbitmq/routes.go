package rabbitmq

import (
	"cmp"
	"slices"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
)

// routes finds the queues that dead letters can reach in RabbitMQ. Where that depends on the message, it includes
// every queue that some message could reach. All names are stored ones.
type routes struct {
	exchanges map[string]exchange
	bindings  map[string][]api.Definition // by their source
	queues    map[string]*queue           // also those that do not move
}

// exchange is what decides the route of a message.
type exchange struct {
	routesAs  string // its type
	alternate string // its name within the virtual host, or ""
}

func newRoutes(queues []*queue) *routes {
	r := &routes{exchanges: map[string]exchange{}, bindings: map[string][]api.Definition{}, queues: map[string]*queue{}}
	for _, q := range queues {
		r.queues[q.stored] = q
	}
	return r
}

func (r *routes) addExchange(name string, e *resource, overrides arguments) {
	routesAs := e.Type
	if e.Type == delayedExchange {
		routesAs, _ = e.Arguments["x-delayed-type"].(string)
	}
	alternate, _ := cmp.Or(overrides["alternate-exchange"], e.Arguments["alternate-exchange"]).(string)
	r.exchanges[name] = exchange{routesAs: routesAs, alternate: alternate}
}

func (r *routes) addBinding(d api.Definition) { r.bindings[d.Name] = append(r.bindings[d.Name], d) }

// deadLetterTargets returns the queues that the dead letters of a queue can enter next.
func (r *routes) deadLetterTargets(q *queue) []*queue {
	name, forwards := q.effective("x-dead-letter-exchange").(string)
	if !forwards {
		return nil
	}
	var key *string // nil if each message keeps its own
	if text, isSet := q.effective("x-dead-letter-routing-key").(string); isSet {
		key = &text
	}

	if name == "" {
		return r.throughDefaultExchange(q, key)
	}
	return r.through(vhost.Sibling(q.stored, name), key)
}

func (r *routes) throughDefaultExchange(from *queue, key *string) (targets []*queue) {
	if key != nil {
		if target := r.queues[vhost.Sibling(from.stored, *key)]; target != nil {
			return []*queue{target}
		}
		return nil
	}

	for _, q := range r.queues {
		if q.VHost == from.VHost {
			targets = append(targets, q)
		}
	}
	return targets
}

func (r *routes) through(origin string, key *string) (targets []*queue) {
	visited := map[string]bool{}
	for pending := []string{origin}; len(pending) > 0; pending = pending[1:] {
		name := pending[0]
		if visited[name] {
			continue
		}
		visited[name] = true

		e := r.exchanges[name]
		isRouted := false
		for _, b := range r.bindings[name] {
			match := e.match(b.Key, key)
			isRouted = isRouted || match == always
			switch {
			case match == never:
			case b.ToExchange:
				pending = append(pending, b.Destination)
			case r.queues[b.Destination] != nil:
				targets = append(targets, r.queues[b.Destination])
			}
		}

		if !isRouted && e.alternate != "" {
			pending = append(pending, vhost.Sibling(name, e.alternate))
		}
	}
	return targets
}

// frequency says how often a binding matches the dead letters of a queue.
type frequency int

const (
	never frequency = iota
	sometimes
	always
)

func (e exchange) match(pattern string, key *string) frequency {
	var matches bool
	switch {
	case e.routesAs == "fanout":
		return always
	case key == nil:
		return sometimes
	case e.routesAs == "direct":
		matches = pattern == *key
	case e.routesAs == "topic":
		matches = matchesTopic(wordsOf(pattern), wordsOf(*key))
	default:
		return sometimes
	}

	if matches {
		return always
	}
	return never
}

func wordsOf(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(text, ".")
}

// matchesTopic compares a routing key with a binding key, in which "*" is one word, and "#" any number of them.
func matchesTopic(pattern, key []string) bool {
	matched := make([]bool, len(key)+1) // whether the pattern so far matches that many words of the key
	matched[0] = true

	for _, want := range pattern {
		next := make([]bool, len(key)+1)
		for n := range next {
			if want == "#" {
				next[n] = slices.Contains(matched[:n+1], true)
			} else if n > 0 && matched[n-1] {
				next[n] = want == "*" || want == key[n-1]
			}
		}
		matched = next
	}
	return matched[len(key)]
}
