package configs

import (
	"bufio"
	"fmt"
	"io"
	"reflect"
	"strings"
)

// WriteReference writes docs/reference/settings.md.
func WriteReference(w io.Writer) error {
	out := bufio.NewWriter(w)
	fmt.Fprint(out, strings.ReplaceAll(referenceHead, "~", "`"))
	defaults := &Loaded{Config: Default()}
	for _, s := range schema {
		if s.name == "" {
			fmt.Fprint(out, "\n## Top level\n\n")
		} else {
			fmt.Fprintf(out, "\n## [%s]\n\n%s\n\n", s.name, s.doc)
		}
		fmt.Fprint(out, "| key | type | default | description |\n|---|---|---|---|\n")
		for _, f := range s.fields {
			doc := strings.ReplaceAll(f.doc, "|", "\\|")
			if f.secret {
				doc += " Secret: hidden when printed."
			}
			if f.live {
				doc += " Reloadable."
			}
			fmt.Fprintf(out, "| `%s` | %s | `%s` | %s |\n", f.key, typeName(f.typ), defaults.displayValue(&f), doc)
		}
	}
	return out.Flush()
}

// referenceHead has ~ in place of backquotes.
const referenceHead = `# Settings

<!-- Generated from the configuration struct by "make fix-golden". Do not edit. -->

~nekoq serve~ needs no configuration: the defaults run LocalSwitch. Settings come from four layers, each overriding the previous one:

1. The defaults below.
2. A TOML file: ~--config FILE~ or ~NEKOQ_CONFIG~. By default, ~nekoq.toml~ in the data directory, if it exists.
3. Environment variables: ~NEKOQ_~ and the key in upper case, with two underscores for each dot. ~NEKOQ_HTTP__LISTEN~ sets ~http.listen~.
4. ~--set key=value~, which can be repeated. ~--data-dir~, ~--mode~, ~--node-id~ and ~--insecure~ are shortcuts.

In variables and ~--set~, write a list as in TOML (~["a", "b"]~) or with commas (~a,b~). Durations are strings such as ~"1m30s"~ or ~"7d"~. Sizes are in bytes.

An unknown key is an error, which suggests the closest valid key. A variable that resembles no setting, such as ~NEKOQ_HOME~, is ignored. Every value is validated, even if its mode or service is not in use.

- ~nekoq settings check~ reports all errors without starting a server.
- ~nekoq settings print --origin~ shows each value and the layer that set it.
- ~SIGHUP~ reloads all layers. The server applies the settings marked "Reloadable" and logs the changed ones that need a restart.
- ~configs/samples~ has examples for LocalSwitch and a three-node cluster.
`

// typeName is the word for the type in the reference.
func typeName(t reflect.Type) string {
	switch {
	case t == durationType:
		return "duration"
	case reflect.PointerTo(t).Implements(textType):
		return "string"
	}
	switch t.Kind() {
	case reflect.String:
		return "string"
	case reflect.Bool:
		return "bool"
	case reflect.Float32, reflect.Float64:
		return "float"
	case reflect.Slice:
		return "list of " + typeName(t.Elem())
	}
	return "integer"
}
