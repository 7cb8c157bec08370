package crontab

import (
	"cmp"
	"fmt"
	"strings"

	"nekoq/internal/lazyregexp"
)

// Quote quotes text as a single shell word.
func Quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// Literal escapes text so that it renders unchanged as a job template.
func Literal(text string) string { return strings.ReplaceAll(text, "{{", `{{"{{"}}`) }

var shellName = lazyregexp.New(`^[A-Za-z_]\w*$`)

// buildScript returns a shell script that runs an entry as cron does: as its user, with the crontab's
// variables, in the home directory, through SHELL -c, and with the text after % as standard input.
func buildScript(e entry, env environment) string {
	var s strings.Builder
	shell := Quote(cmp.Or(env.get("SHELL"), "/bin/sh"))
	fmt.Fprintf(&s, "export SHELL=%s\n", shell)

	var envArgs string // variables whose names are not valid in a shell
	for _, v := range env {
		switch {
		case v.name == "SHELL" || v.name == "LOGNAME" || v.name == "USER": // cron sets the last two itself
		case shellName().MatchString(v.name):
			fmt.Fprintf(&s, "export %s=%s\n", v.name, Quote(v.value))
		default:
			envArgs += Quote(v.name+"="+v.value) + " "
		}
	}
	if envArgs != "" {
		shell = "/usr/bin/env -- " + envArgs + shell
	}

	if env.get("HOME") != "" {
		s.WriteString("cd \"$HOME\" || exit\n")
	} else { // system users often have no home directory
		s.WriteString("cd \"${HOME:-/}\" 2>/dev/null || cd /\n")
	}
	command, input := splitCommand(e.command)
	fmt.Fprintf(&s, "exec %s -c %s %s", shell, Quote(command), stdinRedirect("END_OF_INPUT", input))

	if e.user == "" {
		return s.String()
	}
	return fmt.Sprintf(runAsUserScript, Quote(e.user), stdinRedirect("END_OF_SCRIPT", s.String()))
}

// runAsUserScript is the format of a wrapper that runs a script as a given user, and fails if it cannot
// switch to that user.
const runAsUserScript = `if [ "$(id -un)" = %[1]s ]; then set -- /bin/sh
elif [ "$(id -u)" = 0 ]; then set -- su -s /bin/sh %[1]s
else echo 'the worker must run as root or as' %[1]s >&2; exit 1
fi
exec "$@" %[2]s`

// splitCommand splits text at the first unescaped % into the command and its standard input. Each further
// unescaped % becomes a newline.
func splitCommand(text string) (command, input string) {
	var c strings.Builder
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '%':
			return c.String(), strings.NewReplacer(`\%`, "%", "%", "\n").Replace(text[i+1:])
		case text[i] == '\\' && i+1 < len(text):
			if i++; text[i] != '%' {
				c.WriteByte('\\')
			}
		}
		c.WriteByte(text[i])
	}

	// A shell ignores trailing whitespace unless it is escaped with a backslash.
	if command = strings.TrimRight(c.String(), " \t"); strings.HasSuffix(command, `\`) {
		return c.String(), ""
	}
	return command, ""
}

// stdinRedirect returns a redirection that supplies text as standard input. It extends the
// here-document's delimiter until text does not contain it.
func stdinRedirect(delimiter, text string) string {
	if text == "" {
		return "</dev/null\n"
	}
	for strings.Contains(text, delimiter) {
		delimiter += "_"
	}
	return fmt.Sprintf("<<'%s'\n%s\n%[1]s\n", delimiter, strings.TrimSuffix(text, "\n"))
}
