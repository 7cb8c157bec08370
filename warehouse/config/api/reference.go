package api

import (
	"bytes"
	"strings"

	areas "nekoq/warehouse/areas/api"
)

// Reference is a placeholder that is replaced by the content of another item. It is written ${group/key},
// ${group/key@area}, ${key@group} or ${key@group:area}. Text with neither a slash nor an @, such as
// ${HOME}, is not a reference and is left unchanged. $${group/key} is an escape for the literal text
// ${group/key}. Each form may end in |json, as in ${group/key|json}. That is implied in a
// double-quoted string of JSON, YAML or TOML; see [Content].
type Reference struct {
	Group, Key string
	Area       string // empty means the reader's area
	Start, End int    // byte range in the content, including ${ and }
	Escaped    bool   // written as $${...}, which yields the text without its first $
	JSON       bool   // the content is escaped for use inside a JSON string
}

// Text formats the reference as ${group/key} or ${group/key@area}.
func (r Reference) Text() string {
	s := r.Group + "/" + r.Key
	if r.Area != "" {
		s += "@" + r.Area
	}
	if r.JSON {
		s += jsonFilter
	}
	return "${" + s + "}"
}

const jsonFilter = "|json"

// maxReferenceBytes is the maximum length of the text between the braces.
const maxReferenceBytes = MaxKey + MaxGroup + areas.MaxName + 2 + len(jsonFilter)

// NextReference returns the first reference in b at or after the offset from.
func NextReference(b []byte, from int) (r Reference, ok bool) {
	for from < len(b) {
		offset := bytes.Index(b[from:], []byte("${"))
		if offset < 0 {
			return r, false
		}

		start := from + offset
		inner := b[start+2:]
		inner = inner[:min(len(inner), maxReferenceBytes+1)]
		end := bytes.IndexAny(inner, "}$") // no name has a $, so no byte is examined twice
		if end < 0 || inner[end] != '}' || !r.parse(string(inner[:end])) {
			from = start + 2
			continue
		}

		r.Start, r.End = start, start+2+end+1
		if start > 0 && b[start-1] == '$' {
			r.Start, r.Escaped = start-1, true
		}
		return r, true
	}
	return r, false
}

// HasReferences reports whether b contains a reference. Escaped references count too, because they also
// make the resolved content differ from b.
func HasReferences(b []byte) bool {
	_, ok := NextReference(b, 0)
	return ok
}

// parse sets r from the text between the braces, and reports whether it is a valid reference.
func (r *Reference) parse(s string) bool {
	*r = Reference{}
	s, r.JSON = strings.CutSuffix(s, jsonFilter)
	if group, rest, ok := strings.Cut(s, "/"); ok {
		key, area, hasArea := strings.Cut(rest, "@")
		r.Group, r.Key, r.Area = group, key, area
		return r.valid(hasArea)
	}
	key, rest, ok := strings.Cut(s, "@")
	if !ok {
		return false
	}
	group, area, hasArea := strings.Cut(rest, ":")
	r.Group, r.Key, r.Area = group, key, area
	return r.valid(hasArea)
}

func (r *Reference) valid(hasArea bool) bool {
	return CheckGroup("", r.Group) == nil && CheckKey("", r.Key) == nil && (!hasArea || areas.CheckName("", r.Area) == nil)
}
