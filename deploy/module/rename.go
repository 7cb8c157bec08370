package main

import (
	"bytes"
	"go/format"
	"path"
	"regexp"
	"slices"
	"strings"
)

// oldPath is the module path that the copy replaces.
const oldPath = "nekoq"

// Each pattern captures the text before and after the module path.
var (
	// goModPath matches the module path in a go.mod, including that of a nested module.
	goModPath = regexp.MustCompile(`(?m)(^|\s)` + oldPath + `(\s|/)`)
	// importLine matches a line of an import block.
	importLine = regexp.MustCompile(`(?m)^(\t(?:\w+ )?")` + oldPath + `(/[\w/]+")$`)
	// prefixLiteral matches the string by which tests recognise the module's packages. The server derives
	// the prefix by reflection.
	prefixLiteral = regexp.MustCompile(`(")` + oldPath + `(/")`)
)

// renamer replaces the module path where it names a package. The product has the same name, so /var/lib/nekoq/,
// cmd/nekoq/internal and "nekoq" must stay.
type renamer struct {
	replacement []byte
	// packagePath matches the module path at the start of a word, followed by a top-level directory.
	packagePath *regexp.Regexp
}

func newRenamer(newPath string, files []string) *renamer {
	var dirs []string
	for _, name := range files {
		if dir, _, ok := strings.Cut(name, "/"); ok && path.Ext(name) == ".go" {
			dirs = append(dirs, regexp.QuoteMeta(dir))
		}
	}

	return &renamer{
		replacement: []byte("${1}" + newPath + "${2}"),
		packagePath: regexp.MustCompile("(?m)(^|[\\s\"'`(=])" + oldPath + `(/(?:` + strings.Join(slices.Compact(dirs), "|") + `)\b)`),
	}
}

// rename returns the content that the file has in the copy.
func (r *renamer) rename(name string, content []byte) ([]byte, error) {
	renamed := content
	for _, pattern := range r.patterns(name, content) {
		renamed = pattern.ReplaceAll(renamed, r.replacement)
	}

	if path.Ext(name) == ".go" && !bytes.Equal(renamed, content) {
		return format.Source(renamed) // a longer path shifts aligned comments
	}
	return renamed, nil
}

func (r *renamer) patterns(name string, content []byte) []*regexp.Regexp {
	switch {
	case bytes.IndexByte(content, 0) >= 0, !bytes.Contains(content, []byte(oldPath)):
		return nil
	case strings.HasPrefix(name, "deploy/module/"):
		return nil // its examples are about the old path
	case path.Base(name) == "go.mod":
		return []*regexp.Regexp{goModPath}
	case strings.HasSuffix(name, ".pb.go"):
		// The embedded descriptor stores the path with a length prefix, so changing the path there would corrupt it.
		return []*regexp.Regexp{importLine}
	case strings.HasPrefix(name, "test/"):
		return []*regexp.Regexp{r.packagePath, prefixLiteral}
	default:
		return []*regexp.Regexp{r.packagePath}
	}
}
