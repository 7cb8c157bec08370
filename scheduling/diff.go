package scheduling

import (
	"encoding/json"
	"strings"

	"github.com/aymanbagabas/go-udiff/lcs"

	"nekoq/scheduling/api"
)

// maxDiffBytes bounds the diffs of one apply, as JSON. The response must fit into a frame of the client
// port, because the jobs are stored by the time it is sent.
const maxDiffBytes = 12 << 20

func jsonSize(lines []api.Line) int {
	if len(lines) == 0 {
		return 0
	}
	text, _ := json.Marshal(lines)
	return len(text)
}

// diff compares two definitions line by line, as indented JSON.
func diff(before, after []byte) []api.Line { return diffLines(jsonLines(before), jsonLines(after)) }

// diffLines returns the edits that turn a into b, in linear time. Package lcs stops searching after
// 100 edits and reports the rest as one replacement, so it gets only the lines that both sides have.
func diffLines(a, b []string) []api.Line {
	sharedA, indexA := sharedLines(a, b)
	sharedB, indexB := sharedLines(b, a)

	lines := make([]api.Line, 0, max(len(a), len(b)))
	i, j := 0, 0 // the next lines of a and b
	replaceUpTo := func(endA, endB int) {
		for ; i < endA; i++ {
			lines = append(lines, api.Line{Sign: "removed", Text: a[i]})
		}
		for ; j < endB; j++ {
			lines = append(lines, api.Line{Sign: "added", Text: b[j]})
		}
	}

	x, y := 0, 0 // the next lines of sharedA and sharedB
	for _, edit := range append(lcs.DiffLines(sharedA, sharedB), lcs.Diff{Start: len(sharedA)}) {
		for ; x < edit.Start; x, y = x+1, y+1 {
			replaceUpTo(indexA[x], indexB[y])
			lines = append(lines, api.Line{Sign: "same", Text: a[i]})
			i, j = i+1, j+1
		}
		x, y = edit.End, edit.ReplEnd
	}
	replaceUpTo(len(a), len(b))
	return lines
}

// sharedLines returns the lines that also occur in other, and their indexes.
func sharedLines(lines, other []string) (shared []string, indexes []int) {
	occurs := make(map[string]bool, len(other))
	for _, line := range other {
		occurs[line] = true
	}

	for i, line := range lines {
		if occurs[line] {
			shared, indexes = append(shared, line), append(indexes, i)
		}
	}
	return shared, indexes
}

// jsonLines formats a definition without its secrets. Trailing commas are dropped, so that a new last
// field adds one line and changes no other.
func jsonLines(definition []byte) []string {
	if len(definition) == 0 {
		return nil
	}
	spec, err := decodeRedactedSpec(definition)
	if err != nil {
		return []string{err.Error()}
	}

	text, _ := json.MarshalIndent(spec, "", "  ")
	lines := strings.Split(string(text), "\n")
	for i := range lines {
		lines[i] = strings.TrimSuffix(lines[i], ",")
	}
	return lines
}
