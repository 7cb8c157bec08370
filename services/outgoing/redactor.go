package outgoing

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"html"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"nekoq/internal/ascii"
	"nekoq/internal/lazyregexp"
)

const (
	// minSecretBytes keeps values such as "1" from garbling every text.
	minSecretBytes = 3
	// blockBytes is the size of the blocks by which long secrets are matched, so that a truncated secret
	// is found too. Blocks are taken at fixed offsets of the secret. With every offset, a user who can
	// get text into an error could guess the secret byte by byte.
	blockBytes = 8
	// maxNameBytes is the length up to which the name of a host, user or database matches only as a whole
	// word. Its blocks would also occur in ordinary words.
	maxNameBytes = 15
)

var (
	knownScheme   = lazyregexp.New(`^(?:https?|postgres(?:ql)?|mysql)://`)
	authorization = lazyregexp.New(`(?i)^(?:bearer|basic|token) +(.+)`)
	assignment    = lazyregexp.New(`\w"? ?[=:] ?["']?([^\s"';,&]+)`) // as in JSON or a connection string
)

// Redactor hides known secrets in external text, such as a driver's error, a response or a program's
// output. It also finds them when they are escaped, encoded or truncated.
//
// Add all secrets first; it is then safe for concurrent use. A nil Redactor hides nothing.
type Redactor struct {
	secrets, names []string
	// locations are the hosts, users, paths and options of URLs. Their passwords and tokens are in secrets.
	locations []string
	public    []string // see Allow

	once   sync.Once
	words  []string
	blocks []uint64 // sorted
}

// Add adds a value that is secret as a whole. For a URL, that includes the host, the user and the path.
func (r *Redactor) Add(secret string) {
	secret = strings.TrimSpace(secret)
	if u, err := url.Parse(secret); err == nil && u.Scheme != "" && u.Host != "" {
		r.AddURL(secret)
		r.addLocation(u)
		return
	}

	secret = knownScheme().ReplaceAllString(secret, "") // an error about a malformed URL must be able to show the scheme
	if match := authorization().FindStringSubmatch(secret); match != nil {
		secret = match[1]
		if plain, err := base64.StdEncoding.DecodeString(secret); err == nil {
			_, password, _ := strings.Cut(string(plain), ":")
			r.secrets = append(r.secrets, password)
		}
	}
	for _, match := range assignment().FindAllStringSubmatch(secret, -1) {
		r.names = append(r.names, match[1])
	}
	for line := range strings.Lines(secret) {
		r.secrets = append(r.secrets, strings.TrimSpace(line))
	}
}

// addLocation adds the host, port, user, path segments and query of u as names to hide.
func (r *Redactor) addLocation(u *url.URL) {
	names := append(strings.Split(u.Path, "/"), u.User.Username(), u.Host, u.Hostname(), strings.ToLower(u.Hostname()), u.Port())
	for option := range strings.SplitSeq(u.RawQuery, "&") {
		name, value, _ := strings.Cut(option, "=")
		names = append(names, strconv.Quote(name), value, strings.ToUpper(value))
	}

	// Skip names that the scheme reveals anyway, such as the user postgres.
	names = slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(u.Scheme, name) || name == `""` })
	r.locations = append(r.locations, names...)
}

// AddURL adds the parts of a URL that RedactURL hides, except for a user name that comes with a password.
func (r *Redactor) AddURL(text string) {
	text, isDeclared := strings.CutSuffix(text, SecretFragment)
	if isDeclared {
		r.addPathAndQuery(text)
	}

	for _, sp := range secretSpans(text) {
		part := text[sp[0]:sp[1]]
		if strings.HasPrefix(text[sp[1]:], "@") {
			user, password, _ := strings.Cut(part, ":")
			if strings.HasPrefix(text, "http") {
				r.secrets = append(r.secrets, base64.StdEncoding.EncodeToString([]byte(unescape(user)+":"+unescape(password))))
			}
			part = password
			if password == "" && strings.HasPrefix(text, "http") {
				part = user // a user name without a password is an API key
			}
		}
		r.secrets = append(r.secrets, part, unescape(part))
	}
}

// Allow keeps texts that are public anyway readable, even if a URL's host, user or path has the same words.
// It has no effect on a password.
func (r *Redactor) Allow(texts ...string) { r.public = append(r.public, texts...) }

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

// escapedForms returns text as it may appear in Go, JSON, URLs and HTML.
func escapedForms(text string) []string {
	inGo := strconv.Quote(text)
	inASCII := strconv.QuoteToASCII(text)
	inJSON, _ := json.Marshal(text) // never fails for a string
	return []string{
		text, inGo[1 : len(inGo)-1], inASCII[1 : len(inASCII)-1], string(inJSON[1 : len(inJSON)-1]), strings.ReplaceAll(text, "/", `\/`),
		url.QueryEscape(text), strings.ReplaceAll(url.QueryEscape(text), "+", "%20"), url.PathEscape(text), html.EscapeString(text),
	}
}

// encodedForms returns text in hexadecimal and in base64. It includes the base64 alignments that occur
// when text is part of a longer value.
func encodedForms(text string) []string {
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

// buildIndex computes the words and blocks to search for. It runs on first use, because most work never
// has text to redact.
func (r *Redactor) buildIndex() {
	r.indexNames(r.locations)
	r.unindexPublic() // before anything that may be a password is in the index

	r.indexNames(r.names)
	for _, secret := range r.secrets {
		if len(secret) >= minSecretBytes {
			r.indexForms(append(escapedForms(secret), encodedForms(secret)...))
		}
	}

	slices.Sort(r.words)
	slices.Sort(r.blocks)
	r.words, r.blocks = slices.Clone(slices.Compact(r.words)), slices.Clone(slices.Compact(r.blocks))
}

func (r *Redactor) indexNames(names []string) {
	for _, name := range names {
		if len(name) > maxNameBytes {
			r.indexForms(escapedForms(name))
		} else if len(name) >= minSecretBytes {
			r.words = append(r.words, escapedForms(name)...)
		}
	}
}

// unindexPublic removes the words and blocks of the public texts from the index.
func (r *Redactor) unindexPublic() {
	for _, text := range r.public {
		words := strings.Fields(text)
		r.words = slices.DeleteFunc(r.words, func(word string) bool { return slices.Contains(words, word) })
		for i := 0; i+blockBytes <= len(text); i++ {
			r.blocks = slices.DeleteFunc(r.blocks, func(block uint64) bool { return block == blockAt(text, i) })
		}
	}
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
	if r == nil || text == "" || len(r.secrets)+len(r.names)+len(r.locations) == 0 {
		return text
	}
	r.once.Do(r.buildIndex)

	spans := append(r.findWords(text), r.findBlocks(text)...)
	slices.SortFunc(spans, func(a, b span) int { return a[0] - b[0] })
	return hideSpans(text, spans)
}

// findWords returns the occurrences of short secrets that are not part of a longer word.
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

// findBlocks returns the occurrences of blocks. Each is extended over the adjacent token characters,
// which may be the rest of the secret.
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
	return ascii.IsAlnum(c) || c == '_' || c >= 0x80
}

func isTokenByte(c byte) bool { return isWordByte(c) || strings.IndexByte("-+%~!$*#^", c) >= 0 }

// Error redacts the message of err. The result is err itself or wraps it.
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
