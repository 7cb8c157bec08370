package cronjob

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"nekoq/scheduling/crontab"
)

// buildScript returns a shell script that runs the command of a pod's first container on the worker's
// machine. Without a command the script uses docker run, because only the image knows its entry point.
func buildScript(pod value) string {
	containers := pod.get("containers").items()
	if len(containers) == 0 {
		pod.get("containers").reject("want a container")
		return ""
	}
	c := containers[0]
	c.ignore("name")

	var s strings.Builder
	names := exportVariables(&s, c)
	words := []string{"exec"}
	command, dir := c.get("command").items(), c.get("workingDir").text()
	if len(command) == 0 {
		words = append(words, dockerRun(c, names, dir)...)
	} else if dir != "" {
		fmt.Fprintf(&s, "cd %s || exit\n", crontab.Quote(dir))
	}

	for _, word := range slices.Concat(command, c.get("args").items()) {
		words = append(words, expand(word.text(), names))
	}
	return s.String() + strings.Join(words, " ") + " </dev/null\n"
}

func dockerRun(c value, variables []string, dir string) []string {
	image := c.get("image").text()
	if image == "" || image[0] == '-' {
		c.get("image").rejectValue("an image or a command")
	}
	c.note("the container has no command, so the worker starts its image " + image + " with docker run")

	words := []string{"docker", "run", "--rm"}
	for _, name := range variables {
		words = append(words, "-e", name)
	}
	if dir != "" {
		words = append(words, "-w", crontab.Quote(dir))
	}
	return append(words, crontab.Quote(image))
}

var shellName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// exportVariables writes shell statements that set a container's environment variables, and returns the names.
func exportVariables(s *strings.Builder, container value) (names []string) {
	for _, v := range container.get("env").items() {
		name := v.get("name").text()
		switch {
		case !shellName.MatchString(name):
			v.note(fmt.Sprintf("a shell cannot set the variable %q", name))
			continue
		case v.get("valueFrom").isSet():
			v.note("the worker's environment must have " + name)
			fmt.Fprintf(s, ": \"${%s?the worker must set it}\"\n", name)
		default:
			fmt.Fprintf(s, "export %s=%s\n", name, expand(v.get("value").text(), names))
		}
		names = append(names, name)
	}
	return names
}

var variableReference = regexp.MustCompile(`\$\$|\$\([^)]*\)`)

// expand converts text to a single shell word. As in Kubernetes, $(NAME) is the value of a known
// variable, and $$ is a dollar sign.
func expand(text string, known []string) string {
	var word, literal string
	for {
		at := variableReference.FindStringIndex(text)
		if at == nil {
			break
		}
		found := text[at[0]:at[1]]
		literal, text = literal+text[:at[0]], text[at[1]:]

		switch {
		case found == "$$":
			literal += "$"
		case slices.Contains(known, found[2:len(found)-1]):
			word += quoteNonEmpty(literal) + `"${` + found[2:len(found)-1] + `}"`
			literal = ""
		default:
			literal += found
		}
	}
	return cmp.Or(word+quoteNonEmpty(literal+text), "''")
}

func quoteNonEmpty(text string) string {
	if text == "" {
		return ""
	}
	return crontab.Quote(text)
}
