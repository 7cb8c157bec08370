package portal_test

import (
	"encoding/json"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A page's Chinese catalogue has exactly the texts of the page. Otherwise an edited text would silently
// stay in English.
func TestCatalogues(t *testing.T) {
	for _, folder := range []string{"ui", "pages"} {
		modules, err := filepath.Glob(folder + "/*.js")
		require.NoError(t, err)

		wanted := map[string]map[string]bool{} // catalogue -> texts
		for _, module := range modules {
			source, err := os.ReadFile(module)
			require.NoError(t, err)
			name := catalogueOf(module)
			if wanted[name] == nil {
				wanted[name] = map[string]bool{}
			}
			for _, text := range textsOf(string(source)) {
				wanted[name][text] = true
			}
		}

		for name, texts := range wanted {
			t.Run(name, func(t *testing.T) { checkCatalogue(t, name, texts) })
		}
	}
}

func checkCatalogue(t *testing.T, name string, texts map[string]bool) {
	catalogue := map[string]string{}
	if data, err := os.ReadFile("texts/zh/" + name + ".json"); err == nil {
		require.NoError(t, json.Unmarshal(data, &catalogue))
	}
	shared := map[string]string{} // the frame's texts are there on every page
	if data, err := os.ReadFile("texts/zh/ui.json"); err == nil && name != "ui" {
		require.NoError(t, json.Unmarshal(data, &shared))
	}

	var missing, unused []string
	for _, text := range slices.Sorted(maps.Keys(texts)) {
		if catalogue[text] == "" && shared[text] == "" {
			missing = append(missing, strconv.Quote(text)+`: "",`)
		}
	}
	for _, text := range slices.Sorted(maps.Keys(catalogue)) {
		if !texts[text] {
			unused = append(unused, text)
		}
		require.ElementsMatch(t, placeholders(text), placeholders(catalogue[text]), "the values of %q and its translation", text)
	}
	require.Empty(t, strings.Join(missing, "\n"), "missing in texts/zh/%s.json", name)
	require.Empty(t, unused, "in texts/zh/%s.json, but in no page", name)
}

// The browser merges the catalogues of all pages that it has opened, so a text with two translations
// would change with the order of visits.
func TestCataloguesAgree(t *testing.T) {
	files, err := filepath.Glob("texts/zh/*.json")
	require.NoError(t, err)

	merged := map[string]string{}
	for _, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		var catalogue map[string]string
		require.NoError(t, json.Unmarshal(data, &catalogue))

		for text, translation := range catalogue {
			if other, ok := merged[text]; ok {
				require.Equal(t, other, translation, "%q in %s", text, file)
			}
			merged[text] = translation
		}
	}
}

// catalogueOf: a page that is split over several modules (keys.js, keys-tree.js) has one
// catalogue, and so has the frame.
func catalogueOf(module string) string {
	if strings.HasPrefix(module, "ui/") {
		return "ui"
	}
	name, _, _ := strings.Cut(strings.TrimSuffix(path.Base(module), ".js"), "-")
	return name
}

var placeholder = regexp.MustCompile(`\{\d*\}`)

func placeholders(text string) []string { return placeholder.FindAllString(text, -1) }

var (
	callsMany  = regexp.MustCompile(`\bmany\([^'"` + "`" + `]*'((?:[^'\\]|\\.)*)',\s*'((?:[^'\\]|\\.)*)'`)
	callsT     = regexp.MustCompile("(?:^|[^A-Za-z0-9_$.])t`")
	comment    = regexp.MustCompile(`(?m)^\s*//.*$`)
	serverSays = regexp.MustCompile(`(?m)^// server says: (.*)$`)
)

// textsOf returns the translatable texts of a module: those in t`…`, the second form of many(…), and
// the server's words that the page lists in a line "// server says: one, two".
func textsOf(source string) []string {
	var texts []string
	for _, line := range serverSays.FindAllStringSubmatch(source, -1) {
		texts = append(texts, strings.Split(line[1], ", ")...)
	}
	source = comment.ReplaceAllString(source, "")
	for _, at := range callsT.FindAllStringIndex(source, -1) {
		texts = append(texts, templateText(source[at[1]:]))
	}
	for _, call := range callsMany.FindAllStringSubmatch(source, -1) {
		texts = append(texts, strings.ReplaceAll(call[2], `\'`, `'`))
	}
	return texts
}

// templateText reads a template up to its end, with {0}, {1} for its values.
func templateText(source string) string {
	var out strings.Builder
	for i, values := 0, 0; i < len(source); i++ {
		switch {
		case source[i] == '`':
			return out.String()
		case source[i] == '\\':
			i++
			out.WriteByte(source[i])
		case strings.HasPrefix(source[i:], "${"):
			out.WriteString("{" + strconv.Itoa(values) + "}")
			values++
			i += 1 + lengthOfValue(source[i+2:])
		default:
			out.WriteByte(source[i])
		}
	}
	return out.String()
}

// lengthOfValue counts up to the brace that ends a value, over templates inside it.
func lengthOfValue(source string) int {
	depth := 1
	for i := 0; i < len(source); i++ {
		switch source[i] {
		case '{':
			depth++
		case '}':
			if depth--; depth == 0 {
				return i + 1
			}
		}
	}
	return len(source)
}

func TestTextsOf(t *testing.T) {
	source := "x(t`A ${html`<b>${n}</b>`} of ${m}`, many(count, '1 key', '{} keys'), at`no text`)\n// server says: running, done\n"
	require.Equal(t, []string{"running", "done", "A {0} of {1}", "{} keys"}, textsOf(source))
}
