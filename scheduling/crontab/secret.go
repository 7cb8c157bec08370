package crontab

import (
	"regexp"
	"slices"
	"strings"

	"nekoq/scheduling/api"
	"nekoq/services/outgoing"
)

// NewSecrets returns the names of the secrets that imported jobs would store as plain text, in their worker's input.
// It leaves out a secret that the stored job of the same name already has, so that an unchanged file still imports.
func NewSecrets(jobs []api.NamedSpec, existing []api.Job) (names []string) {
	storedInputs := map[string]string{}
	for i := range existing {
		if worker := existing[i].Target.Worker; worker != nil {
			storedInputs[existing[i].Name] = worker.Input
		}
	}

	for i := range jobs {
		stored := findSecrets(storedInputs[jobs[i].Name])
		for _, secret := range findSecrets(jobs[i].Target.Worker.Input) {
			if !slices.Contains(stored, secret) {
				names = append(names, secret.name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// literalValue matches a value within a command. One that begins with $ or a backtick comes from elsewhere. Quote has
// turned a single quote into four characters.
const literalValue = `(?:'\\''|")?([^\s$'"\x60]\S*)`

var (
	// exportLine matches the line of a script that sets a variable, up to the value.
	exportLine = regexp.MustCompile(`^export (\w+)=`)

	// inlineValue matches NAME=VALUE within a command, as in "PGPASSWORD=x pg_dump" or "--token=x".
	inlineValue = regexp.MustCompile(`(\w[\w-]*)=` + literalValue)

	// shellSecretName matches names such as DB_PASS and MYSQL_PWD, which outgoing.IsSecretName does not.
	shellSecretName = regexp.MustCompile(`(?i)((^|_|db)(pass|pw)|_pwd|(access|encryption|signing)_key)$`)

	// These match a variable that only describes a secret, such as TOKEN_FILE or GOOGLE_APPLICATION_CREDENTIALS.
	propertyName = regexp.MustCompile(`(?i)[_-](file|dir|path|name|ttl|days)$`)
	filePath     = regexp.MustCompile(`^(/[a-z]+|~|\.)/`)
)

// unnamedSecrets are the usual places of a secret that is not written as NAME=VALUE. The group of each pattern is the
// secret.
var unnamedSecrets = []struct {
	name    string
	pattern *regexp.Regexp
}{
	{"the password in a URL", regexp.MustCompile(`://[^\s/:@]*:([^\s/@$\x60'"][^\s/@]*)@`)},
	{"the password after -p", regexp.MustCompile(`\b(?:mysql|mariadb)[\w-]*(?: [^|;&]*)? -p` + literalValue)},
	{"the password after -u", regexp.MustCompile(`\bcurl(?: [^|;&]*)? (?:-u|--user) \S+?:` + literalValue)},
	{"the Authorization header", regexp.MustCompile(`(?i)\bauthorization: *\w+ +([\w.~+/=-]+)`)},
}

// findSecrets returns the values in a script that look like secrets.
func findSecrets(script string) (secrets []variable) {
	for line := range strings.Lines(script) {
		for _, v := range valuesIn(strings.TrimSpace(line)) {
			hasSecretName := outgoing.IsSecretName(v.name) || shellSecretName.MatchString(v.name)
			isProperty := propertyName.MatchString(v.name) || filePath.MatchString(v.value)
			if hasSecretName && v.value != "" && !isProperty {
				secrets = append(secrets, v)
			}
		}

		for _, place := range unnamedSecrets {
			for _, match := range place.pattern.FindAllStringSubmatch(line, -1) {
				secrets = append(secrets, variable{place.name, match[1]})
			}
		}
	}
	return secrets
}

// valuesIn returns the names to which a line of a script gives a literal value.
func valuesIn(line string) (values []variable) {
	if match := exportLine.FindStringSubmatch(line); match != nil {
		_, quoted, _ := strings.Cut(line, "'") // without quotes, it only refers to other variables
		values = append(values, variable{match[1], strings.TrimSuffix(quoted, "'")})
		line = quoted
	}

	for _, match := range inlineValue.FindAllStringSubmatch(line, -1) {
		values = append(values, variable{match[1], match[2]})
	}
	return values
}
