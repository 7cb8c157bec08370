package topology

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/stored"
)

// A binding follows the rules of the protocol that made it, whichever protocol made its topic or published
// the message.

func (b *Binding) matchesKey(key string) bool {
	if b.AMQP == nil {
		return matchesPattern(b.Pattern, key)
	}
	switch b.AMQP.Type {
	case DirectExchange:
		return b.Pattern == key
	case TopicExchange:
		return matchesAMQPPattern(b.Pattern, key)
	default:
		return true
	}
}

// matchSteps estimates the most steps that it takes to match a message with the given routing keys.
func (b *Binding) matchSteps(keys []string) int {
	if b.AMQP != nil && b.AMQP.Type == HeadersExchange {
		return lookupSteps + len(b.AMQP.Arguments)
	}

	passes := len(keys)
	if strings.Contains(b.Pattern, "#") { // the rest of the pattern is tried at each word
		for _, key := range keys {
			passes += strings.Count(key, ".")
		}
	}
	return lookupSteps*(1+len(b.Headers)) + passes*(1+strings.Count(b.Pattern, "."))
}

// literal returns the words with which every matching routing key starts, and reports whether they are the
// whole key.
func (b *Binding) literal() (words string, exact bool) {
	switch {
	case b.AMQP == nil && b.Pattern == "", b.AMQP != nil && (b.AMQP.Type == FanoutExchange || b.AMQP.Type == HeadersExchange):
		return "", false
	case b.AMQP != nil && b.AMQP.Type == DirectExchange:
		return b.Pattern, true
	}

	wildcard := strings.IndexAny(b.Pattern, "*>#")
	if wildcard < 0 {
		return b.Pattern, true
	}
	return withoutLastWord(b.Pattern[:wildcard]), false
}

func withoutLastWord(key string) string { return key[:max(0, strings.LastIndexByte(key, '.'))] }

// matchesPattern reports whether a routing key matches a pattern of dot-separated words. "*" matches one
// word, and a final ">" one or more. The patterns "" and ">" match every key, including the empty key.
func matchesPattern(pattern, key string) bool {
	if pattern == "" || pattern == ">" {
		return true
	}
	for {
		want, restOfPattern, morePattern := strings.Cut(pattern, ".")
		if want == ">" && !morePattern {
			return key != ""
		}
		word, restOfKey, moreKey := strings.Cut(key, ".")
		matchesWord := want == word || (want == "*" && word != "")
		if !matchesWord || morePattern != moreKey {
			return false
		}
		if !morePattern {
			return true
		}
		pattern = restOfPattern
		key = restOfKey
	}
}

func (b *Binding) matchesHeaders(headers *messageHeaders) bool {
	if b.AMQP != nil {
		return b.AMQP.Type != HeadersExchange || b.AMQP.matchesHeaders(headers)
	}
	if len(b.Headers) == 0 {
		return true
	}
	for _, name := range slices.Sorted(maps.Keys(b.Headers)) {
		if slices.Contains(headers.message.HeaderValues(name), b.Headers[name]) == b.AnyHeader {
			return b.AnyHeader // one match decides "any", and one mismatch decides "all"
		}
	}
	return !b.AnyHeader
}

// words is a position in a text of dot-separated words. An empty text has no words, but "a." has two.
type words struct {
	rest string
	more bool
}

func wordsOf(text string) words { return words{text, text != ""} }

func (w words) next() (word string, after words) {
	word, after.rest, after.more = strings.Cut(w.rest, ".")
	return word, after
}

// matchesAMQPPattern reports whether a routing key matches the binding key of a topic exchange. "*" matches
// one word, and "#" any number of words, including none.
//
// After a mismatch only the latest "#" takes another word, since it can absorb whatever an earlier one
// could. That bounds the time by the product of the numbers of words.
func matchesAMQPPattern(pattern, key string) bool {
	p := wordsOf(pattern)
	k := wordsOf(key)
	var retryPattern, retryKey words // the positions after the latest "#"
	for p.more || k.more {
		want, nextPattern := p.next()
		word, nextKey := k.next()
		switch {
		case want == "#":
			p = nextPattern
			retryPattern = nextPattern
			retryKey = k
		case p.more && k.more && (want == "*" || want == word):
			p = nextPattern
			k = nextKey
		case retryKey.more:
			_, retryKey = retryKey.next()
			p = retryPattern
			k = retryKey
		default:
			return false
		}
	}
	return true
}

func (b *AMQPBinding) matchesHeaders(headers *messageHeaders) bool {
	anyHeader := b.matchesAny()
	for name, want := range b.conditions() {
		if headers.has(name, want) == anyHeader {
			return anyHeader
		}
	}
	return !anyHeader
}

// messageHeaders looks up the headers of the message that is being routed.
type messageHeaders struct {
	message *stored.Message
	typed   map[string]content.Value // nil until needed
}

// has reports whether a header has the wanted value, or any value if null is wanted. The headers of other
// protocols have no types, so they are compared as text.
func (h *messageHeaders) has(name []byte, want content.Value) bool {
	if h.message.AMQP == nil {
		values := h.message.HeaderValues(string(name))
		return len(values) > 0 && (want.Type == content.TypeNull || slices.Contains(values, want.Text()))
	}

	if h.typed == nil {
		h.typed = fieldsByName(h.message.TypedHeaders())
	}
	if value, ok := h.typed[string(name)]; ok {
		return want.Type == content.TypeNull || equalValues(want, value)
	}

	// Bindings also see the attributes that a pipeline has added.
	return slices.ContainsFunc(h.message.Headers, func(header stored.Header) bool {
		return header.Name == string(name) && (want.Type == content.TypeNull || header.Value == want.Text())
	})
}

// equalValues compares numbers regardless of their width, because each client library chooses its own.
func equalValues(a, b content.Value) bool {
	if x, ok := a.AsInt(); ok {
		if y, ok := b.AsInt(); ok {
			return x == y
		}
	}
	if x, ok := asNumber(a); ok {
		y, ok := asNumber(b)
		return ok && x == y
	}

	isText := func(v content.Value) bool { return v.Type == content.TypeString || v.Type == content.TypeBytes }
	return (a.Type == b.Type || (isText(a) && isText(b))) && bytes.Equal(a.Data, b.Data)
}

func asNumber(v content.Value) (float64, bool) {
	if n, ok := v.AsInt(); ok {
		return float64(n), true
	}
	return v.AsFloat()
}
