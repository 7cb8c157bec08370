package crontab

import (
	"regexp"
	"slices"
	"strings"

	"nekoq/internal/lazyregexp"
	"nekoq/scheduling/api"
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

// literalArgument is literalValue for the word after an option. It matches no further option or shell operator.
const literalArgument = `(?:'\\''|")?([^\s$'"\x60<>|;&-]\S*)`

var (
	// exportLine matches the line of a script that sets a variable, up to the value.
	exportLine = lazyregexp.New(`^export (\w+)=`)

	// inlineValue matches NAME=VALUE within a command, as in "PGPASSWORD=x pg_dump" or "--token=x".
	inlineValue = lazyregexp.New(`(\w[\w-]*)=` + literalValue)

	// secretName matches a word for a secret that no letter follows, unlike in MAX_TOKENS or PasswordAuthentication.
	secretName = lazyregexp.New(`(?i)(authorization|cookie|token|secret|passw(or)?d?|passphrase|credentials?)([^a-z]|$)` +
		`|(api|private|secret|access|encryption|signing).?key([^a-z]|$)` +
		`|((^|_|db|ssh)(pass|pw)|_pwd)$`)

	// Other keys may be secret, as STRIPE_KEY is, or not, as SORT_KEY is. Only the value tells.
	keyName      = lazyregexp.New(`(?i)[_-]key$`)
	publicKey    = lazyregexp.New(`(?i)(pub|public|publishable|gpg|pgp)[_-]key$`)
	generatedKey = lazyregexp.New(`^[sr]k[_-]|[A-Za-z0-9]{20}`)

	// These match a variable that only describes a secret, such as TOKEN_URL or GOOGLE_APPLICATION_CREDENTIALS.
	propertyName = lazyregexp.New(`(?i)[_-](file|dir|path|fd|name|id|url|uri|endpoint|command|cmd|helper|type|header|` +
		`ttl|days|seconds|timeout|expiry|length|limit|count)$`)
	switchValue = lazyregexp.New(`(?i)^(yes|no|true|false|on|off)['"]?$`)

	// filePath leaves out a key in Base64 that begins with a slash, which has capitals and no dot.
	filePath = lazyregexp.New(`^(~|\.\.?|/(etc|home|root|run|var|opt|srv|usr|mnt|tmp|data))/|^/[a-z]+/([^A-Z]*$|.*\.)`)
)

// unnamedSecrets are the usual places of a secret that is not written as NAME=VALUE. The group of each pattern is the
// secret.
var unnamedSecrets = []struct {
	name    string
	pattern func() *regexp.Regexp
}{
	{"the password in a URL", lazyregexp.New(`://[^\s/:@]*:([^\s/@$\x60'"][^\s/@]*)@`)},
	{"the password after -p", lazyregexp.New(`\b(?:mysql|mariadb)[\w-]*(?: [^|;&]*)? -p` + literalValue)},
	{"the password after -u", lazyregexp.New(`\bcurl(?: [^|;&]*)? (?:-u|--user) \S+?:` + literalValue)},
	{"the password after --password", lazyregexp.New(` --password +` + literalArgument)},
	{"the password after -p", lazyregexp.New(`\bsshpass +-p *` + literalArgument)},
	{"the password after -a", lazyregexp.New(`\bredis-cli(?: [^|;&]*)? -a +` + literalArgument)},
	{"the Authorization header", lazyregexp.New(`(?i)\bauthorization: *\w+ +([\w.~+/=-]+)`)},
}

// findSecrets returns the values in a script that look like secrets.
func findSecrets(script string) (secrets []variable) {
	for line := range strings.Lines(script) {
		for _, v := range valuesIn(strings.TrimSpace(line)) {
			if looksSecret(v) {
				secrets = append(secrets, v)
			}
		}

		for _, place := range unnamedSecrets {
			for _, match := range place.pattern().FindAllStringSubmatch(line, -1) {
				secrets = append(secrets, variable{place.name, match[1]})
			}
		}
	}
	return secrets
}

func looksSecret(v variable) bool {
	if v.value == "" || propertyName().MatchString(v.name) || switchValue().MatchString(v.value) || filePath().MatchString(v.value) {
		return false
	}
	isSecretKey := keyName().MatchString(v.name) && !publicKey().MatchString(v.name) && generatedKey().MatchString(v.value)
	return isSecretKey || secretName().MatchString(v.name)
}

// valuesIn returns the names to which a line of a script gives a literal value.
func valuesIn(line string) (values []variable) {
	if match := exportLine().FindStringSubmatch(line); match != nil {
		_, quoted, _ := strings.Cut(line, "'") // without quotes, it only refers to other variables
		values = append(values, variable{match[1], strings.TrimSuffix(quoted, "'")})
		line = quoted
	}

	for _, match := range inlineValue().FindAllStringSubmatch(line, -1) {
		values = append(values, variable{match[1], match[2]})
	}
	return values
}
