package outgoing

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

const (
	// minSecretBytes keeps values such as "1" from garbling every text.
	minSecretBytes = 3
	// blockBytes is the unit in which long secrets are recognised, so that a truncated one is found too.
	// Blocks don't slide: a user who can get text into an error could otherwise guess byte by byte.
	blockBytes = 8
	// maxNameBytes is the length up to which a host, user or database is recognised only as a whole word.
	// Its blocks would be found in ordinary words.
	maxNameBytes = 15
)

var (
	knownScheme   = regexp.MustCompile(`^(?:https?|postgres(?:ql)?|mysql)://`)
	authorization = regexp.MustCompile(`(?i)^(?:bearer|basic|token) +(.+)`)
	assignment    = regexp.MustCompile(`\w"? ?[=:] ?["']?([^\s"';,&]+)`) // as in JSON or a connection string
)

// Redactor hides known secrets in texts that others wrote, such as the error of a driver, a response or
// the output of a program. It also finds them escaped, encoded and truncated.
//
// Add all secrets first; it is then safe for concurrent use. A nil Redactor hides nothing.
type Redactor struct {
	secrets, names []string

	once   sync.Once
	words  []string
	blocks []uint64 // sorted
}

// Add adds a value that is secret as a whole. Of a URL, that includes the host, the user and the path.
func (r *Redactor) Add(secret string) {
	secret = strings.TrimSpace(secret)
	if u, err := url.Parse(secret); err == nil && u.Scheme != "" && u.Host != "" {
		r.AddURL(secret)
		r.addLocation(u)
		return
	}

	secret = knownScheme.ReplaceAllString(secret, "") // of a malformed URL, whose error shows the right form
	if match := authorization.FindStringSubmatch(secret); match != nil {
		secret = match[1]
		if plain, err := base64.StdEncoding.DecodeString(secret); err == nil {
			_, password, _ := strings.Cut(string(plain), ":")
			r.secrets = append(r.secrets, password)
		}
	}
	for _, match := range assignment.FindAllStringSubmatch(secret, -1) {
		r.names = append(r.names, match[1])
	}
	for line := range strings.Lines(secret) {
		r.secrets = append(r.secrets, strings.TrimSpace(line))
	}
}

func (r *Redactor) addLocation(u *url.URL) {
	names := append(strings.Split(u.Path, "/"), u.User.Username(), u.Host, u.Hostname(), strings.ToLower(u.Hostname()), u.Port())
	for option := range strings.SplitSeq(u.RawQuery, "&") {
		name, value, _ := strings.Cut(option, "=")
		names = append(names, strconv.Quote(name), value, strings.ToUpper(value))
	}

	// The user postgres is no more secret than the connector of that name.
	r.names = append(r.names, slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(u.Scheme, name) || name == `""` })...)
}

// AddURL adds the parts of a URL that RedactURL hides, except for a user's name beside a password.
func (r *Redactor) AddURL(text string) {
	for _, at := range secretSpans(text) {
		part := text[at[0]:at[1]]
		if strings.HasPrefix(text[at[1]:], "@") {
			user, password, _ := strings.Cut(part, ":")
			if strings.HasPrefix(text, "http") {
				r.secrets = append(r.secrets, base64.StdEncoding.EncodeToString([]byte(unescape(user)+":"+unescape(password))))
			}
			if part = password; password == "" && strings.HasPrefix(text, "http") {
				part = user // it is an API key
			}
		}
		r.secrets = append(r.secrets, part, unescape(part))
	}
}

// AddNamed adds the values of a header or environment variable, if its name says that they are secret.
func (r *Redactor) AddNamed(name string, values ...string) {
	if isSecretHeader(name) {
		for _, value := range values {
			r.Add(value)
		}
	}
}

func unescape(text string) string {
	if plain, err := url.PathUnescape(text); err == nil {
		return plain
	}
	return text
}

// escaped returns the ways in which a text may be quoted.
func escaped(text string) []string {
	inGo := strconv.Quote(text)
	inASCII := strconv.QuoteToASCII(text)
	inJSON, _ := json.Marshal(text) // it never fails for a string
	return []string{
		text, inGo[1 : len(inGo)-1], inASCII[1 : len(inASCII)-1], string(inJSON[1 : len(inJSON)-1]), strings.ReplaceAll(text, "/", `\/`),
		url.QueryEscape(text), strings.ReplaceAll(url.QueryEscape(text), "+", "%20"), url.PathEscape(text), html.EscapeString(text),
	}
}

// encoded returns a text in hexadecimal and in Base64, the latter also as a part of a longer text.
func encoded(text string) []string {
	digits := hex.EncodeToString([]byte(text))
	forms := []string{digits, strings.ToUpper(digits)}
	for _, encoding := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
		forms = append(forms, encoding.EncodeToString([]byte(text)))
		for skipped := 1; skipped <= 2 && len(text)-skipped >= 6; skipped++ {
			forms = append(forms, encoding.EncodeToString([]byte(text[skipped:])))
		}
	}
	return forms
}

// index runs at the first use, because most work never has a text to redact.
func (r *Redactor) index() {
	for _, name := range r.names {
		if len(name) > maxNameBytes {
			r.indexForms(escaped(name))
		} else if len(name) >= minSecretBytes {
			r.words = append(r.words, escaped(name)...)
		}
	}
	for _, secret := range r.secrets {
		if len(secret) >= minSecretBytes {
			r.indexForms(append(escaped(secret), encoded(secret)...))
		}
	}

	slices.Sort(r.words)
	slices.Sort(r.blocks)
	r.words, r.blocks = slices.Clone(slices.Compact(r.words)), slices.Clone(slices.Compact(r.blocks))
}

func (r *Redactor) indexForms(forms []string) {
	for _, form := range slices.Compact(forms) {
		if len(form) < blockBytes {
			r.words = append(r.words, form)
			continue
		}
		for i := 0; i < len(form); i += blockBytes {
			r.blocks = append(r.blocks, blockAt(form, min(i, len(form)-blockBytes)))
		}
	}
}

func blockAt(text string, i int) uint64 {
	return binary.BigEndian.Uint64([]byte(text[i : i+blockBytes]))
}

// Text replaces the secrets in a text with Hidden.
func (r *Redactor) Text(text string) string {
	if r == nil || text == "" || len(r.secrets)+len(r.names) == 0 {
		return text
	}
	r.once.Do(r.index)

	spans := append(r.findWords(text), r.findBlocks(text)...)
	slices.SortFunc(spans, func(a, b span) int { return a[0] - b[0] })
	return hideSpans(text, spans)
}

// findWords returns where short secrets stand on their own, outside longer words.
func (r *Redactor) findWords(text string) (spans []span) {
	for from := range len(text) {
		if splitsWord(text, from) {
			continue
		}
		for to := from + minSecretBytes; to <= len(text); to++ {
			i, found := slices.BinarySearch(r.words, text[from:to])
			if i == len(r.words) || !strings.HasPrefix(r.words[i], text[from:to]) {
				break
			}
			if found && !splitsWord(text, to) {
				spans = append(spans, span{from, to})
			}
		}
	}
	return spans
}

// findBlocks returns where blocks stand, each with the adjoining text that may be the rest of its secret.
func (r *Redactor) findBlocks(text string) (spans []span) {
	end := 0
	for i := 0; i+blockBytes <= len(text); i++ {
		if _, found := slices.BinarySearch(r.blocks, blockAt(text, i)); !found || i+blockBytes <= end {
			continue
		}

		from, to := i, i+blockBytes
		for from > end && isTokenByte(text[from-1]) {
			from--
		}
		for to < len(text) && isTokenByte(text[to]) {
			to++
		}
		spans, end = append(spans, span{from, to}), to
	}
	return spans
}

func splitsWord(text string, i int) bool {
	return i > 0 && i < len(text) && isWordByte(text[i-1]) && isWordByte(text[i])
}

func isWordByte(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '_' || c >= 0x80
}

func isTokenByte(c byte) bool { return isWordByte(c) || strings.IndexByte("-+%~!$*#^", c) >= 0 }

// Error returns an error that wraps err, and whose message has no secret.
func (r *Redactor) Error(err error) error {
	if err == nil {
		return nil
	}
	if message := r.Text(err.Error()); message != err.Error() {
		return &redactedError{message, err}
	}
	return err
}

type redactedError struct {
	message string
	cause   error
}

func (e *redactedError) Error() string { return e.message }
func (e *redactedError) Unwrap() error { return e.cause }
