package apps

import (
	"cmp"
	"path"
	"strings"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/internal/clusterversion"
	"nekoq/internal/quoting"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// formatOfExtension has the formats in which a password with a quote or a backslash would change, or break the file.
var formatOfExtension = map[string]string{".json": quoting.JSON, ".yaml": quoting.YAML, ".yml": quoting.YAML, ".toml": quoting.TOML}

// insertion is a value, and the place in a file where it goes.
type insertion struct {
	api.Reference
	template []byte
	scalar   quoting.Scalar
	value    string
}

// fillFiles returns the files of a definition, with the text that insert returns in place of each reference.
func fillFiles(spec *api.AppSpec, values map[string]string, insert func(insertion) (string, error)) (map[string]string, error) {
	var (
		file     string
		template []byte
		scanner  *quoting.Scanner
	)
	return spec.FillFiles(func(ref api.Reference) (string, error) {
		if ref.Name != file {
			file, template = ref.Name, []byte(spec.Files[ref.Name])
			scanner = quoting.NewScanner(formatOfExtension[strings.ToLower(path.Ext(file))], template)
		}
		return insert(insertion{Reference: ref, template: template, scalar: scanner.At(ref.Start), value: values[ref.Item]})
	})
}

// renderFiles returns the contents of the files by path. See table.Definition for escapes.
func renderFiles(spec *api.AppSpec, values map[string]string, escapes bool) (map[string]string, error) {
	return fillFiles(spec, values, func(in insertion) (string, error) {
		if escapes && in.scalar.Style == quoting.DoubleQuoted {
			return string(quoting.Escape([]byte(in.value))), nil
		}
		return in.value, nil
	})
}

// judgeFiles returns the flag Escapes for a definition that a user applies, and rejects a new or changed
// YAML file that would cut a value. Unchanged files keep their meaning, so that applying them again changes nothing.
func judgeFiles(view *state.View, ref api.AppRef, spec *api.AppSpec, values map[string]string) (escapes bool, err error) {
	stored, storedEscapes, err := storedFiles(view, ref)
	if err != nil {
		return false, err
	}

	escapes = storedEscapes
	_, err = fillFiles(spec, values, func(in insertion) (string, error) {
		if stored[in.Name] == spec.Files[in.Name] {
			return "", nil
		}
		if in.scalar.Cuts(in.template, in.Start, in.End, []byte(in.value)) {
			return "", errs.Invalid("files."+in.Name, "${"+in.Item+"}",
				`a reference in double quotes, because YAML would cut its value, as it does at " #" or after a leading & or !`)
		}
		if in.scalar.Style == quoting.DoubleQuoted && view.ClusterVersion() >= clusterversion.EscapedReferences {
			escapes = true
		}
		return "", nil
	})
	return escapes, err
}

// storedFiles returns the files of the release that defines an app now, and its flag Escapes. A new app has none.
func storedFiles(view *state.View, ref api.AppRef) (files map[string]string, escapes bool, err error) {
	app, err := table.GetApp(view, ref.String())
	if errs.Has(err, errs.NotFound) {
		return nil, false, nil
	} else if err != nil {
		return nil, false, err
	}

	release, err := table.GetRelease(view, app.Key, cmp.Or(app.Target(), app.Latest))
	if err != nil {
		return nil, false, err
	}
	spec, err := specOf(release)
	return spec.Files, release.Escapes, err
}
