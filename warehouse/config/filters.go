package config

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"nekoq/internal/quoting"
	"nekoq/services/auth"
	"nekoq/warehouse/config/api"
)

// nextReference is api.NextReference for a stored content. In one without the flag Filters, ${group/key|json} is text.
func nextReference(c *api.Content, b []byte, from int) (api.Reference, bool) {
	ref, ok := api.NextReference(b, from)
	for ok && ref.JSON && !c.Filters {
		ref, ok = api.NextReference(b, ref.End)
	}
	return ref, ok
}

func hasFilters(b []byte) bool {
	for ref, ok := api.NextReference(b, 0); ok; ref, ok = api.NextReference(b, ref.End) {
		if ref.JSON {
			return true
		}
	}
	return false
}

// needsOfContent is api.NeedsOfReferences for a stored content.
func needsOfContent(a api.Address, c api.Content, b []byte) []auth.Demand {
	if !c.Filters && hasFilters(b) {
		b = bytes.ReplaceAll(b, []byte("|json}"), []byte("|text}"))
	}
	return api.NeedsOfReferences(a, b)
}

// inertFilter is text that begins as a reference, but is none because of what follows its |.
type inertFilter struct {
	text   string
	target api.Reference
}

// maxPlaceholderBytes limits the search for the end of an inertFilter.
const maxPlaceholderBytes = 1 << 10

// inertFilters returns the first maxProblems of them. filters is the content's flag.
func inertFilters(b []byte, filters bool) (found []inertFilter) {
	for from := 0; len(found) < maxProblems; {
		offset := bytes.Index(b[from:], []byte("${"))
		if offset < 0 {
			break
		}
		start := from + offset
		from = start + len("${")

		inner := b[from:min(len(b), from+maxPlaceholderBytes)]
		end := bytes.IndexAny(inner, "}$")
		isEscaped := start > 0 && b[start-1] == '$'
		if end < 0 || inner[end] != '}' || isEscaped {
			continue
		}
		name, filter, hasFilter := bytes.Cut(inner[:end], []byte("|"))
		if !hasFilter {
			continue
		}

		target, isReference := api.NextReference([]byte("${"+string(bytes.TrimSpace(name))+"}"), 0)
		isWorking := filters && string(filter) == "json" && len(bytes.TrimSpace(name)) == len(name)
		f := inertFilter{text: string(b[start : from+end+1]), target: target}
		if isReference && !isWorking && !slices.Contains(found, f) {
			found = append(found, f)
		}
	}
	return found
}

// filterProblems describes the inert filters of a content that name an existing item.
func (res *resolver) filterProblems(area string, b []byte, filters bool) (problems []string) {
	for _, f := range inertFilters(b, filters) {
		if _, exists := res.selectNearest(cmp.Or(f.target.Area, area), f.target.Group, f.target.Key); !exists {
			continue
		}

		f.target.JSON = true
		why := "the only filter is |json, which comes last, as in " + f.target.Text() + " or ${group/key@area|json}"
		if strings.HasSuffix(f.text, "|json}") && !filters {
			why = "the content was written before NekoQ had this filter, or has a space before it; publish it again with " + f.target.Text()
		}
		problems = append(problems, f.text+" is not a reference, so clients get it as text: "+why)
	}
	return problems
}

// maxBlamed limits the references that the explanation of an error examines.
const maxBlamed = 16

// blameReferences returns what an error should say about the references of a content that is invalid once they are resolved.
func (res *resolver) blameReferences(area string, p *selection) string {
	if ref, found := res.unescapedReference(area, p); found {
		return adviseFilter(ref)
	}

	var texts []string
	for ref, ok := nextReference(&p.content, p.bytes, 0); ok && len(texts) < maxBlamed; ref, ok = nextReference(&p.content, p.bytes, ref.End) {
		if !slices.Contains(texts, ref.Text()) {
			texts = append(texts, ref.Text())
		}
	}
	return "it was validated with its references resolved: " + strings.Join(texts, ", ")
}

func adviseFilter(ref api.Reference) string {
	plain := ref.Text()
	ref.JSON = true
	return "the value of " + plain + " needs escaping inside quotes, so write " + ref.Text()
}

// unescapedReference finds a reference between double quotes that lacks |json, although its value needs it.
// Only a content without the flag Escapes can have one.
func (res *resolver) unescapedReference(area string, p *selection) (api.Reference, bool) {
	b, err := res.load(p)
	if err != nil || p.content.Escapes {
		return api.Reference{}, false
	}
	defer res.scratch.Release()

	scanner := quoting.NewScanner(p.content.Type, b)
	examined := 0
	for ref, ok := nextReference(&p.content, b, 0); ok && examined < maxBlamed; ref, ok = nextReference(&p.content, b, ref.End) {
		if scanner.At(ref.Start).Style != quoting.DoubleQuoted || ref.JSON || ref.Escaped {
			continue
		}

		examined++
		alone := &selection{address: p.address, content: api.Content{Refs: true}, bytes: b[ref.Start:ref.End]}
		if value, _, err := res.resolve(area, alone); err == nil && bytes.ContainsAny(value, "\"\\\n\r\t") {
			return ref, true
		}
	}
	return api.Reference{}, false
}
