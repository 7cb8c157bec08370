package configs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/knadh/koanf/v2"

	"nekoq/internal/backup/inherited"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

// EnvPrefix is the prefix of environment variables that set keys. For example, NEKOQ_HTTP__LISTEN sets http.listen.
const EnvPrefix = "NEKOQ_"

// OtherEnv lists the variables that have the prefix but are not settings. They belong to the CLI, the
// SDKs and the tests, and Load ignores them.
var OtherEnv = []string{
	"NEKOQ_CONFIG", "NEKOQ_CONTEXT", "NEKOQ_CONTEXT_DIR", "NEKOQ_ENDPOINTS", "NEKOQ_TIMEOUT", "NEKOQ_OUTPUT", "NEKOQ_USER",
	"NEKOQ_TOKEN", "NEKOQ_CA", "NEKOQ_CERT", "NEKOQ_CERT_KEY", "NEKOQ_URL", "NEKOQ_BIN", "NEKOQ_SOAK", "NEKOQ_LEASE",
	"NEKOQ_SOURCE_USER", "NEKOQ_SOURCE_TOKEN", "NEKOQ_SOURCE_CA", "NEKOQ_SOURCE_CERT", "NEKOQ_SOURCE_CERT_KEY", "NEKOQ_SOURCE_CREDS",
	"NEKOQ_INVALID_EXIT_CODE",
}

// linkEnv matches the variables that Kubernetes and Docker inject for a Service or a link whose name
// starts with nekoq.
var linkEnv = regexp.MustCompile(`^NEKOQ_+([A-Z0-9]+_)*(SERVICE_HOST|PORT|ENV)(_|$)`)

// originDefault is the origin of a value that no layer has set.
const originDefault = "default"

// Flag is a command-line shorthand for a key, such as --data-dir for node.data_dir. Flags are applied after --set.
type Flag struct{ Name, Key, Value string }

// Source holds the inputs of Load. File, Environ, Set and Flags are applied in that order, and later values win.
type Source struct {
	File    string   // path of a TOML file; optional
	Environ []string // in the form of os.Environ
	Set     []string // key=value
	Flags   []Flag
	// Memory is the memory limit of the process. Budgets that no layer sets are lowered to fit it.
	Memory memory.Limit
}

// Loaded is a configuration with the origin of each value.
type Loaded struct {
	Config
	origins map[string]string
}

// Origin returns where a key's value came from: "default", "file:<path>", "env:<name>", "--set", "backup"
// or the name of a flag. A budget that was lowered to fit the memory limit has the origin "default for
// N MiB of memory".
func (l *Loaded) Origin(key string) string {
	if o, ok := l.origins[key]; ok {
		return o
	}
	return originDefault
}

// Problem is one error in a configuration.
type Problem struct {
	Key    string
	Origin string // the layer that set the value, "default" when none did
	Err    *errs.Error
}

// Problems lists all errors in a configuration, sorted by key.
type Problems []Problem

func (p Problems) Error() string {
	lines := make([]string, len(p))
	for i, problem := range p {
		lines[i] = problem.Err.Message
		name := strings.TrimPrefix(problem.Origin, "env:")
		if problem.Origin != originDefault && !strings.Contains(lines[i], name) {
			lines[i] += " (" + problem.Origin + ")"
		}
	}
	if len(lines) == 1 {
		return lines[0]
	}
	return fmt.Sprintf("%d errors in the configuration:\n  %s", len(lines), strings.Join(lines, "\n  "))
}

// Unwrap returns the individual errors.
func (p Problems) Unwrap() []error {
	out := make([]error, len(p))
	for i, problem := range p {
		out[i] = problem.Err
	}
	return out
}

// Load applies all layers and validates the result. Its error is of type [Problems]. Even with an error,
// it returns a configuration that can be printed.
func Load(src Source) (*Loaded, error) {
	l := &loader{out: &Loaded{Config: Default(), origins: make(map[string]string)}}
	if src.File != "" {
		l.loadFile(src.File)
	}
	l.loadEnv(src.Environ)
	for _, s := range src.Set {
		l.loadAssignment("--set", s)
	}
	for _, f := range src.Flags {
		l.setText(f.Key, f.Value, f.Name, f.Name)
	}
	l.inherit(inherited.Read(l.out.Node.DataDir))
	l.out.deriveDefaults()
	l.out.fitLargeMessages()
	l.out.fitMemory(src.Memory)
	l.validate()
	return l.out, l.err()
}

// loader applies layers to a configuration and collects their problems.
type loader struct {
	out      *Loaded
	problems Problems
}

func (l *loader) reject(key, origin string, err *errs.Error) {
	l.problems = append(l.problems, Problem{Key: key, Origin: origin, Err: err})
}

func (l *loader) err() error {
	if len(l.problems) == 0 {
		return nil
	}
	slices.SortStableFunc(l.problems, func(a, b Problem) int {
		return cmp.Or(strings.Compare(a.Key, b.Key), strings.Compare(a.Err.Message, b.Err.Message))
	})
	return l.problems
}

func (l *loader) loadFile(path string) {
	origin := "file:" + path
	text, err := format.ReadFile(path, format.MaxFileBytes)
	if err != nil {
		cause := err
		if pe, ok := errors.AsType[*fs.PathError](err); ok {
			cause = pe.Err
		}
		if advice := errs.AccessAdvice(err); advice != "" {
			cause = fmt.Errorf("%w; %s", cause, advice)
		}
		l.reject("", "", errs.New(errs.InvalidArgument, "cannot read configuration file %s: %v", path, cause).Wrap(err))
		return
	}
	if text, err = format.FileText(text); err != nil {
		l.reject("", "", errs.New(errs.InvalidArgument, "configuration file %s: %v", path, err))
		return
	}

	k := koanf.NewWithConf(koanf.Conf{Delim: "."})
	if err := k.Load(tomlText(text), nil); err != nil {
		position, cause := path, err.Error()
		if e, ok := errors.AsType[*format.TOMLError](err); ok {
			position, cause = fmt.Sprintf("%s:%d:%d", path, e.Line, e.Column), e.Message
		}
		l.reject("", "", errs.New(errs.InvalidArgument, "%s is not valid TOML: %s", position, cause))
		return
	}
	for key, raw := range k.All() {
		l.setValue(key, raw, origin, key)
	}
}

// tomlText is a koanf.Provider that uses the same TOML parser as job files and configuration items.
type tomlText []byte

func (t tomlText) ReadBytes() ([]byte, error) { return t, nil }

func (t tomlText) Read() (map[string]any, error) {
	v, err := format.Parse(api.TOML, t)
	tables, _ := v.(map[string]any)
	return tables, err
}

func (l *loader) loadEnv(environ []string) {
	for _, e := range environ {
		name, text, _ := strings.Cut(e, "=")
		if key, ok := envKey(name); ok {
			l.setText(key, text, "env:"+name, name)
		}
	}
}

// mistakenAuthKey is no setting. It is rejected in every spelling, since whoever sets it expects authentication.
const mistakenAuthKey = "auth.enabled"

// envKey returns the key that a variable sets, or was probably meant to set.
func envKey(name string) (key string, ok bool) {
	rest, hasPrefix := strings.CutPrefix(name, EnvPrefix)
	if !hasPrefix || slices.Contains(OtherEnv, name) || linkEnv.MatchString(name) {
		return "", false
	}

	key = strings.ToLower(strings.ReplaceAll(rest, "__", "."))
	return key, strings.Contains(key, ".") || isSection(key) || resembles(key, mistakenAuthKey) ||
		slices.ContainsFunc(Keys(), func(known string) bool { return resembles(key, known) })
}

// resembles reports whether a name without dots is a likely spelling of a key.
func resembles(name, key string) bool {
	// The section is missing, as in data_dir. Most single words, such as name, are too common to tell.
	section, last, _ := cutLast(key)
	if name == last && (strings.Contains(last, "_") || section == "node" || section == "cluster") {
		return true
	}

	// Typos seldom hit the first letter: modus is meant as mode, but home is not.
	const maxTypos = 2
	return strings.HasPrefix(name, key[:1]) && errs.Distance(name, strings.ReplaceAll(key, ".", "_"), maxTypos) <= maxTypos
}

func (l *loader) loadAssignment(origin, s string) {
	key, text, ok := strings.Cut(s, "=")
	if key = strings.TrimSpace(key); !ok || key == "" {
		l.reject("", "", errs.New(errs.InvalidArgument, "%s %q: want key=value, such as http.listen=127.0.0.1:9310", origin, s))
		return
	}
	l.setText(key, text, origin, key)
}

// setText sets a key from an untyped string, as given in the environment or on the command line.
func (l *loader) setText(key, text, origin, displayName string) {
	var raw any = text
	if f := fieldsByKey[key]; f != nil {
		raw = f.parse(text)
	}
	l.setValue(key, raw, origin, displayName)
}

// setValue sets a key to a parsed value. displayName is the key as the user wrote it. An empty value for
// a required secret is rejected, so that a mistake such as an unset variable cannot disable the check
// that uses the secret.
func (l *loader) setValue(key string, raw any, origin, displayName string) {
	f := fieldsByKey[key]
	if f == nil {
		if m, ok := raw.(map[string]any); ok && len(m) == 0 && isSection(key) {
			return // an empty section
		}
		l.rejectUnknown(key, origin, displayName)
		return
	}

	dst := reflect.ValueOf(&l.out.Config).Elem().FieldByIndex(f.index)
	parsed := reflect.New(f.typ).Elem()
	if !assign(parsed, raw) {
		value := fmt.Sprint(raw)
		if f.secret {
			value = hidden
		}
		l.reject(key, origin, errs.New(errs.InvalidArgument, "%s: %q is not valid: want %s", key, value, describeType(f.typ)).
			With(errs.Detail{Field: key, Value: value, Limit: describeType(f.typ)}))
		return
	}

	if f.nonEmpty && parsed.IsZero() {
		l.reject(key, origin, errs.New(errs.InvalidArgument, "%s: the secret must not be empty: set a value, or remove the setting", displayName).
			With(errs.Detail{Field: key}))
		return
	}

	dst.Set(parsed)
	l.out.origins[key] = origin
}

func (l *loader) rejectUnknown(key, origin, displayName string) {
	if isSection(key) {
		l.reject(key, origin, errs.New(errs.UnknownField, "%s is a section, not a key", displayName).With(errs.Detail{Field: displayName}))
		return
	}
	if strings.ReplaceAll(key, "_", ".") == mistakenAuthKey { // the nearest key would be audit.enabled
		l.reject(key, origin, errs.New(errs.UnknownField,
			"unknown setting %s; remove it, and enable authentication with `nekoq auth enable`", displayName).With(errs.Detail{Field: displayName}))
		return
	}

	suggestion := nearestKey(key)
	if strings.HasPrefix(origin, "env:") {
		suggestion = fieldsByKey[suggestion].envName()
	}
	l.reject(key, origin, errs.New(errs.UnknownField, "unknown setting %s; did you mean %s?", displayName, suggestion).
		With(errs.Detail{Field: displayName, Help: suggestion}))
}

// validate checks the values. It skips keys that failed to parse: they still hold their defaults, and an
// error about a default would mislead the user.
func (l *loader) validate() {
	unparsed := make(map[string]bool)
	for _, p := range l.problems {
		unparsed[p.Key] = true
	}
	for _, err := range l.out.validateAll() {
		e := errs.From(err)
		key := ""
		if len(e.Details) > 0 {
			key, _, _ = strings.Cut(e.Details[0].Field, "[")
		}
		if unparsed[key] {
			continue
		}
		if f := fieldsByKey[key]; f != nil && f.secret {
			e = errs.New(e.Code, "%s: this value is not valid", key).With(errs.Detail{Field: key, Value: hidden, Limit: e.Details[0].Limit})
		}
		l.reject(key, l.out.Origin(key), e)
	}
}

// nearestKey returns the known key with the smallest edit distance to key, or the first of several. It
// favours keys of the same section, so that a typo in the last part does not lead to another section.
func nearestKey(key string) string {
	best, bestDistance := "", 1<<30
	section, last, _ := cutLast(key)
	for _, known := range Keys() {
		d := 2 * errs.Distance(key, known, math.MaxInt)
		if s, k, _ := cutLast(known); s == section {
			d = min(d, 2*errs.Distance(last, k, math.MaxInt)-1)
		} else if k == last {
			d = min(d, 3) // the right key in the wrong section
		}
		if flat := strings.ReplaceAll(known, ".", "_"); flat == key {
			d = 0 // NEKOQ_HTTP_LISTEN for NEKOQ_HTTP__LISTEN
		}
		if d < bestDistance {
			best, bestDistance = known, d
		}
	}
	return best
}

func cutLast(key string) (before, last string, found bool) {
	i := strings.LastIndexByte(key, '.')
	if i < 0 {
		return "", key, false
	}
	return key[:i], key[i+1:], true
}
