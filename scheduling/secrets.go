package scheduling

import (
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"slices"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// hidden stands for a secret in answers. A definition that says so keeps the one that is stored.
const hidden = "(hidden)"

// secretNames are those of headers and variables whose values are secret, such as Authorization,
// X-Api-Key and DB_PASSWORD.
var secretNames = regexp.MustCompile(`(?i)authorization|cookie|token|secret|passw|passphrase|credential|api.?key|private.?key`)

// changeSecrets gives a definition whose secret texts are what change makes of them; the one that it
// is made of stays as it is. A text is called secret, header NAME or env NAME.
func changeSecrets(spec *api.JobSpec, change func(name, text string) (string, error)) (*api.JobSpec, error) {
	var err error
	one := func(name, text string) string {
		if text != "" && err == nil {
			text, err = change(name, text)
		}
		return text
	}
	some := func(kind string, all map[string]string) map[string]string {
		out := maps.Clone(all)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if secretNames.MatchString(name) {
				out[name] = one(kind+" "+name, all[name])
			}
		}
		return out
	}

	changed := *spec
	if spec.Target.HTTP != nil {
		target := *spec.Target.HTTP
		target.Secret, target.Headers = one("secret", target.Secret), some("header", target.Headers)
		changed.Target.HTTP = &target
	}
	if spec.Target.Command != nil {
		target := *spec.Target.Command
		target.Env = some("env", target.Env)
		changed.Target.Command = &target
	}
	return &changed, err
}

// purposeOf binds the secrets of a job to it, and to their places in its definition.
func purposeOf(area, job, name string) string { return "job/" + area + "/" + job + "/" + name }

// sealSecrets gives a definition as it is stored. A secret that it says is hidden stays what it was.
func (s *Service) sealSecrets(r state.Reader, area, job string, spec *api.JobSpec) (*api.JobSpec, error) {
	var stored map[string]string // by their names; read for the first one
	return changeSecrets(spec, func(name, text string) (_ string, err error) {
		if stored == nil {
			if stored, err = storedSecrets(r, area, job); err != nil {
				return "", err
			}
		}
		if text == hidden {
			return stored[name], nil
		}
		return s.keys.SealText(purposeOf(area, job, name), text, stored[name])
	})
}

// storedSecrets gives the sealed texts of the newest version of a job.
func storedSecrets(r state.Reader, area, name string) (map[string]string, error) {
	stored := map[string]string{}
	job, ok := table.FindJob(r, area, name)
	if !ok {
		return stored, nil
	}
	newest, _, err := table.ReadVersion(r, job, 1<<31)
	if err != nil {
		return nil, err
	}
	spec, err := readSpec(newest.Definition)
	if err != nil {
		return nil, err
	}
	_, err = changeSecrets(spec, func(name, text string) (string, error) {
		stored[name] = text
		return text, nil
	})
	return stored, err
}

// openSpec reads a definition with its secrets.
func (s *Service) openSpec(area, job string, definition []byte) (*api.JobSpec, error) {
	spec, err := readSpec(definition)
	if err != nil {
		return nil, err
	}
	return changeSecrets(spec, func(name, text string) (string, error) {
		plain, err := s.keys.OpenText(purposeOf(area, job, name), text)
		if err != nil {
			e := errs.From(err)
			return "", errs.New(e.Code, "the secrets of the job %s/%s can't be read: %s", area, job, e.Message).Wrap(err)
		}
		return plain, nil
	})
}

// shownSpec is readSpec for people: secrets are hidden.
func shownSpec(definition []byte) (*api.JobSpec, error) {
	spec, err := readSpec(definition)
	if err != nil {
		return nil, err
	}
	return changeSecrets(spec, func(string, string) (string, error) { return hidden, nil })
}

func alarmPurpose(name string) string { return "alarm/" + name }

// Reseal gives the rows whose secrets were sealed with an older key, with them sealed anew.
func (s *Service) Reseal(v *state.View, yield func(t state.TableID, key, renewed []byte) bool) error {
	goOn, err := true, error(nil)
	scan := table.ScanVersions(v, func(key []byte, head *table.Head, version *table.Version) bool {
		var changed bool
		if changed, err = s.resealVersion(head, version); changed && err == nil {
			goOn = yield(table.Versions, key, record.Encode(version))
		}
		return goOn && err == nil
	})
	if err = errors.Join(err, scan); err != nil || !goOn {
		return err
	}

	scan = table.EachNamed(v, table.Alarms, func(alarm *table.Alarm) {
		sealed, e := s.keys.RenewText(alarmPurpose(alarm.Name), alarm.Secret)
		if err = errors.Join(err, e); err != nil || !goOn || sealed == alarm.Secret {
			return
		}
		alarm.Secret = sealed
		goOn = yield(table.Alarms, []byte(alarm.Name), record.Encode(alarm))
	})
	return errors.Join(err, scan)
}

// resealVersion seals the secrets of a definition anew, and tells whether one needed it.
func (s *Service) resealVersion(head *table.Head, version *table.Version) (changed bool, err error) {
	if !seal.MayHoldText(version.Definition) {
		return false, nil
	}

	spec, err := readSpec(version.Definition)
	if err != nil {
		return false, err
	}
	spec, err = changeSecrets(spec, func(name, text string) (string, error) {
		sealed, err := s.keys.RenewText(purposeOf(head.Area, head.Name, name), text)
		changed = changed || sealed != text
		return sealed, err
	})
	if err != nil || !changed {
		return false, err
	}
	version.Definition, err = json.Marshal(spec)
	return true, err
}
