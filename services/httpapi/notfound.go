package httpapi

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"nekoq/services/errs"
)

// PathHints adds suggestions to 404 responses that cannot be derived from the routes. Both maps are keyed
// by a path segment that clients try, such as "keys" in /v1/keys/a.
type PathHints struct {
	// Prefixes are the paths to suggest. They also apply while their service is disabled.
	Prefixes map[string]string
	// Notes are added to the message, for paths of a protocol that another listener serves.
	Notes map[string]string
}

// UsePathHints sets the hints of 404 responses. Call it before Start.
func (s *Server) UsePathHints(hints PathHints) { s.hints = hints }

// notFound returns the error for a path without a route, with a guess at the intended path.
func (s *Server) notFound(path string) error {
	segments := strings.FieldsFunc(truncate(path), func(c rune) bool { return c == '/' })
	for _, optional := range []string{"api", "v1"} {
		if len(segments) > 0 && strings.EqualFold(segments[0], optional) {
			segments = segments[1:]
		}
	}

	var advice []string
	if len(segments) > 0 {
		if prefix, rest := s.guessPrefix(segments); prefix != "" {
			if len(path) > maxEchoedBytes {
				rest = nil // the path was truncated
			}
			advice = append(advice, s.suggest(prefix, rest))
		}
		if note := s.hints.Notes[segments[0]]; note != "" {
			advice = append(advice, note)
		}
	}

	help := strings.Join(append(advice, "see /docs for all paths"), "; ")
	return errs.New(errs.NotFound, "path %s not found; %s", truncate(path), help).
		With(errs.Detail{Field: "path", Value: truncate(path), Help: help})
}

// guessPrefix returns the prefix that the first one or two segments most likely mean, and the
// segments after them.
func (s *Server) guessPrefix(segments []string) (prefix string, rest []string) {
	// Routes have the form /v1/SERVICE/COLLECTION/...
	services, collections := map[string]string{}, map[string]string{}
	for _, r := range s.routes {
		parts := strings.Split(r.Path, "/")
		if len(parts) < 3 || parts[1] != "v1" {
			continue
		}
		services[parts[2]] = "/v1/" + parts[2]
		if len(parts) > 3 && !strings.HasPrefix(parts[3], "{") && collections[parts[3]] == "" {
			collections[parts[3]] = strings.Join(parts[:4], "/")
		}
	}
	maps.Copy(collections, s.hints.Prefixes)

	first := strings.ToLower(segments[0])
	if services[first] == "" {
		if prefix := closest(collections, first); prefix != "" {
			return prefix, segments[1:]
		}
	}

	service := closest(services, first)
	if service != "" && len(segments) > 1 {
		if prefix := closest(collections, strings.ToLower(segments[1])); prefix != "" {
			return prefix, segments[2:]
		}
	}
	return service, segments[1:]
}

// closest looks a word up, allowing for a missing plural ending or a typo.
func closest(prefixes map[string]string, word string) string {
	return cmp.Or(prefixes[word], prefixes[word+"s"], prefixes[errs.Nearest(word, slices.Sorted(maps.Keys(prefixes)))])
}

// suggest returns advice with the corrected path if it has a route, and otherwise with the shortest
// routes under prefix.
func (s *Server) suggest(prefix string, rest []string) string {
	path := strings.Join(append([]string{prefix}, rest...), "/")
	for disabledPrefix, err := range s.disabled {
		if strings.HasPrefix(path+"/", disabledPrefix+"/") {
			return "use " + prefix + ", but " + errs.From(err).Message
		}
	}

	var candidates []string
	for _, r := range s.routes {
		if matchesRoute(r.GinPath, path) {
			return "use " + path
		}
		if strings.HasPrefix(r.Path+"/", prefix+"/") && !r.Hidden && !slices.Contains(candidates, r.Path) {
			candidates = append(candidates, r.Path)
		}
	}

	const maxExamples = 3
	slices.SortStableFunc(candidates, func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") })
	return "use a path under " + prefix + ", such as " + strings.Join(candidates[:min(len(candidates), maxExamples)], ", ")
}

// matchesRoute reports whether path fits a gin path template.
func matchesRoute(template, path string) bool {
	want, have := strings.Split(template, "/"), strings.Split(path, "/")
	for i, segment := range want {
		switch {
		case i == len(have):
			return false
		case strings.HasPrefix(segment, "*"):
			return true
		case !strings.HasPrefix(segment, ":") && segment != have[i]:
			return false
		}
	}
	return len(want) == len(have)
}
