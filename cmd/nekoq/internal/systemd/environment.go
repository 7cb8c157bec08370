package systemd

import (
	"fmt"
	"io"
	"os"
	"strings"
)

const maxEnvironmentBytes = 1 << 20

// ReadEnvironment returns the variables of an EnvironmentFile, in the form of os.Environ. It follows
// systemd.exec(5), which is not quite the syntax of a shell.
func ReadEnvironment(path string) ([]string, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	content, err := io.ReadAll(io.LimitReader(file, maxEnvironmentBytes+1))
	if err != nil {
		return nil, err
	}
	if len(content) > maxEnvironmentBytes {
		return nil, fmt.Errorf("%s is larger than the limit of %d bytes", path, maxEnvironmentBytes)
	}
	return parseEnvironment(string(content)), nil
}

const blanks = " \t"

func parseEnvironment(text string) (variables []string) {
	text = strings.ReplaceAll(text, "\r\n", "\n")
	for text != "" {
		text = strings.TrimLeft(text, blanks)
		line, nextLines, _ := strings.Cut(text, "\n")
		name, _, isAssignment := strings.Cut(line, "=")
		if !isAssignment || line[0] == '#' || line[0] == ';' {
			text = nextLines
			continue
		}

		var value string
		value, text = cutValue(text[len(name)+1:])
		variables = append(variables, strings.TrimRight(name, blanks)+"="+value)
	}
	return variables
}

// cutValue splits off a value: any number of quoted parts, and then the unquoted rest of the line.
func cutValue(text string) (value, rest string) {
	for {
		text = strings.TrimLeft(text, blanks)

		var part string
		switch {
		case strings.HasPrefix(text, "'"):
			part, text, _ = strings.Cut(text[1:], "'")
		case strings.HasPrefix(text, `"`):
			part, text = cutDoubleQuoted(text[1:])
		default:
			part, text = cutUnquoted(text)
			return value + part, text
		}
		value += part
	}
}

func cutDoubleQuoted(text string) (part, rest string) {
	var out []byte
	for i := 0; i < len(text); i++ {
		isEscape := text[i] == '\\' && i+1 < len(text)
		switch {
		case text[i] == '"':
			return string(out), text[i+1:]
		case isEscape && text[i+1] == '\n':
			i++
		case isEscape && strings.IndexByte("\"\\`$", text[i+1]) >= 0:
			i++
			out = append(out, text[i])
		default:
			out = append(out, text[i])
		}
	}
	return string(out), ""
}

func cutUnquoted(text string) (part, rest string) {
	var out []byte
	length := 0 // of out, without trailing blanks
	for i := 0; i < len(text); i++ {
		isEscape := text[i] == '\\' && i+1 < len(text)
		switch {
		case text[i] == '\n':
			return string(out[:length]), text[i+1:]
		case isEscape && text[i+1] == '\n':
			i++
			length = len(out)
		case isEscape:
			i++
			out = append(out, text[i])
			length = len(out)
		case strings.IndexByte(blanks, text[i]) >= 0:
			out = append(out, text[i])
		default:
			out = append(out, text[i])
			length = len(out)
		}
	}
	return string(out[:length]), ""
}
