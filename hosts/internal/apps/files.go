package apps

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"sync"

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

// renderFiles returns the contents of the files by path. See table.Definition for escaped.
func renderFiles(spec *api.AppSpec, values map[string]string, escaped []string) (map[string]string, error) {
	return fillFiles(spec, values, func(in insertion) (string, error) {
		if in.scalar.Style == quoting.DoubleQuoted && slices.Contains(escaped, in.Name) {
			return string(quoting.Escape([]byte(in.value))), nil
		}
		return in.value, nil
	})
}

// judgeFiles returns the escaped files of a new release, and rejects it if YAML would cut a value. What is the same
// as in the base release keeps its meaning, so that applying it again changes nothing. base is nil for a new app.
func (s *Service) judgeFiles(
	view *state.View, app string, base *table.Release, spec *api.AppSpec, values map[string]string,
) (escaped []string, err error) {
	var baseSpec api.AppSpec
	if base != nil {
		if baseSpec, err = specOf(base); err != nil {
			return nil, err
		}
	}
	baseValues := sync.OnceValues(func() (map[string]string, error) { return s.configValues(app, base) })

	_, err = fillFiles(spec, values, func(in insertion) (string, error) {
		isSameFile := baseSpec.Files[in.Name] == spec.Files[in.Name]
		mayEscape := view.ClusterVersion() >= clusterversion.EscapedReferences
		if isSameFile {
			mayEscape = slices.Contains(base.EscapedFiles, in.Name)
		}
		if mayEscape && in.scalar.Style == quoting.DoubleQuoted {
			escaped = append(escaped, in.Name)
		}

		if !in.scalar.Cuts(in.template, in.Start, in.End, []byte(in.value)) {
			return "", nil
		}
		if isSameFile {
			if before, err := baseValues(); err != nil || before[in.Item] == in.value {
				return "", err
			}
		}
		return "", errs.Invalid("files."+in.Name, "${"+in.Item+"}",
			`a reference in double quotes, because YAML would cut its value, as it does at " #" or after a leading & or !`)
	})
	return slices.Compact(escaped), err
}

// definingRelease returns the release that defines an app now, or nil for a new app.
func definingRelease(view *state.View, ref api.AppRef) (*table.Release, error) {
	app, err := table.GetApp(view, ref.String())
	if errs.Has(err, errs.NotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return table.GetRelease(view, app.Key, cmp.Or(app.Target(), app.Latest))
}
