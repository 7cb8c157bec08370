package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	excerpt = regexp.MustCompile("(?s)```go\n// ([^\n]+\\.go)\n(.*?)\n```")
	indent  = regexp.MustCompile(`(?m)^\t+`)
)

const serviceGuide = "services/testkit/seats/README.md"

// Every Go excerpt of the guide is in the file that it names. An empty line separates two excerpts.
func TestGuideExcerptsMatchTheCode(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, serviceGuide))
	if err != nil {
		t.Fatal(err)
	}
	excerpts := excerpt.FindAllStringSubmatch(string(page), -1)
	if n := strings.Count(string(page), "```go"); n == 0 || n != len(excerpts) {
		t.Errorf("%d of %d pieces of Go begin with a comment that names their file", len(excerpts), n)
	}

	for _, e := range excerpts {
		file, err := os.ReadFile(filepath.Join(root, e[1]))
		if err != nil {
			t.Error(err)
			continue
		}
		for piece := range strings.SplitSeq(e[2], "\n\n") {
			if !strings.Contains(indent.ReplaceAllString(string(file), ""), indent.ReplaceAllString(piece, "")) {
				t.Errorf("%s: this excerpt is not in %s:\n%s", serviceGuide, e[1], piece)
			}
		}
	}
}
