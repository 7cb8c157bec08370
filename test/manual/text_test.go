package manual

import (
	"fmt"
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

// The index also gives the web version its sidebar.
func TestIndexListsEveryPage(t *testing.T) {
	index := readPage(t, indexPage)
	for _, p := range readManual(t) {
		if path.Base(p.path) == "README.md" {
			continue
		}
		item := regexp.MustCompile(`^ *- \[[^]]+\]\(` + regexp.QuoteMeta(strings.TrimPrefix(p.path, "docs/")) + `\)`)
		if !slices.ContainsFunc(index.prose, func(l line) bool { return item.MatchString(l.text) }) {
			t.Errorf("no list item of %s begins with a link to %s", indexPage, p.path)
		}
	}
}

// maxGuideWords is what a reader gets through in ten minutes.
const maxGuideWords = 2000

func TestGuidesAreShort(t *testing.T) {
	for _, p := range readManual(t) {
		if strings.HasPrefix(p.path, "docs/reference/") || strings.HasPrefix(p.path, "docs/contribute/") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, p.path))
		require.NoError(t, err)
		if words := len(strings.Fields(string(text))); words > maxGuideWords {
			t.Errorf("%s has %d words, and the maximum is %d: move what few readers need into the reference", p.path, words, maxGuideWords)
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

// Errors, help texts, the portal, deployment files and design notes send readers to pages of the manual.
func TestPagesNamedElsewhereExist(t *testing.T) {
	named := 0
	for _, suffix := range []string{".go", ".js", ".py", ".ts", ".yaml", ".sh", ".txt", ".md", "Makefile"} {
		for _, file := range sourcetree.Files(t, suffix) {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			source, err := os.ReadFile(filepath.Join(root, file))
			require.NoError(t, err)
			for _, target := range pageInSource.FindAllString(string(source), -1) {
				checkTarget(t, file, target)
				named++
			}
		}
	}
	require.Greater(t, named, 100, "the test no longer finds the links")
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
