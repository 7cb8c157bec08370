package manual

import (
	"fmt"
	"go/scanner"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/sourcetree"
)

var (
	codeSpan     = regexp.MustCompile("`[^`]*`")
	literal      = regexp.MustCompile(codeSpan.String() + `|"\w+"|--\w+`) // help texts quote values, and name flags
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	pageInSource = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
	heading      = regexp.MustCompile(`^#+ +(.*)`)
	notInAnchor  = regexp.MustCompile(`[^\pL\pN _-]`)
)

func TestReadmeListsEveryPage(t *testing.T) {
	pages := readManual(t)
	for _, p := range pages[1:] {
		inTable := func(l line) bool { return strings.HasPrefix(l.text, "|") && strings.Contains(l.text, "("+p.path+")") }
		if !slices.ContainsFunc(pages[0].prose, inTable) {
			t.Errorf("the table in README.md lacks %s", p.path)
		}
	}
}

func TestLinksResolve(t *testing.T) {
	for _, p := range readManual(t) {
		for _, l := range p.prose {
			for _, link := range markdownLink.FindAllStringSubmatch(codeSpan.ReplaceAllString(l.text, ""), -1) {
				target := path.Join(path.Dir(p.path), link[1])
				if strings.HasPrefix(link[1], "#") {
					target = p.path + link[1]
				}
				if !strings.Contains(link[1], "://") {
					checkTarget(t, fmt.Sprintf("%s:%d", p.path, l.number), target)
				}
			}
		}
	}
}

// Error messages and help texts send users to pages of the manual.
func TestPagesNamedInGoStringsExist(t *testing.T) {
	for _, file := range sourcetree.Files(t, ".go") {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(filepath.Join(root, file))
		require.NoError(t, err)
		if !strings.Contains(string(source), "docs/") {
			continue
		}

		files := token.NewFileSet()
		var s scanner.Scanner
		s.Init(files.AddFile(file, -1, len(source)), source, nil, 0) // skips comments
		for pos, kind, text := s.Scan(); kind != token.EOF; pos, kind, text = s.Scan() {
			for _, target := range pageInSource.FindAllString(text, -1) {
				checkTarget(t, files.Position(pos).String(), target)
			}
		}
	}
}

// checkTarget checks a path relative to the repository, with an optional anchor.
func checkTarget(t *testing.T, origin, target string) {
	file, anchor, hasAnchor := strings.Cut(target, "#")
	if _, err := os.Stat(filepath.Join(root, file)); err != nil {
		t.Errorf("%s: %s does not exist", origin, file)
	} else if hasAnchor && !slices.Contains(readPage(t, file).anchors(), anchor) {
		t.Errorf("%s: %s has no heading #%s", origin, file, anchor)
	}
}

// anchors returns the anchors of the headings, as GitHub and GitLab derive them.
func (p page) anchors() (anchors []string) {
	for _, l := range p.prose {
		if match := heading.FindStringSubmatch(l.text); match != nil {
			anchors = append(anchors, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(match[1]), ""), " ", "-"))
		}
	}
	return anchors
}

// standardTerms maps words that no reader would search for to those of the field.
var standardTerms = map[string]string{
	`doors?`:                     "listener, endpoint or API",
	`data folders?`:              "data directory",
	`anew`:                       "again",
	`parted by`:                  "separated by",
	`mend(s|ed)?`:                "fix",
	`strangers?`:                 "unauthenticated client",
	`identities are (on|off)`:    "authentication is enabled or disabled",
	`shows? (a|its|their) token`: "send a token",
	`hangs? on (a|the) lease`:    "is attached to a lease",
	`bears? repetition`:          "is idempotent",
	`subscribe groups?`:          "consumer group",
}

// settingName matches a section or key of the settings, whose names are stable.
var settingName = regexp.MustCompile(`^## \[\w+\]$|\b[a-z]+\.[a-z_]+\b`)

func TestProseUsesStandardTerms(t *testing.T) {
	pages := readManual(t)
	for private, standard := range standardTerms {
		pattern := regexp.MustCompile(`(?i)\b(` + private + `)\b`)
		for _, p := range pages {
			for _, l := range p.prose {
				if word := pattern.FindString(settingName.ReplaceAllString(literal.ReplaceAllString(l.text, ""), "")); word != "" {
					t.Errorf("%s:%d: %q: write %s", p.path, l.number, word, standard)
				}
			}
		}
	}
}
