package pemtext

import (
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"strings"

	"nekoq/internal/textfile"
)

const (
	dashes      = "-----"
	beginMarker = dashes + "BEGIN "
	endMarker   = dashes + "END "
)

// The errors of this package continue a sentence that begins with the name of a value.
var (
	errNotPEM    = errors.New("is not PEM: use the content of a UTF-8 file with its BEGIN and END lines, percent-encoded once if in a URL")
	errTruncated = errors.New("is truncated: a BEGIN line has no matching END line; copy the whole file")
	errDamaged   = errors.New("is damaged between its BEGIN and END lines; copy the file again")
	errPrefixed  = errors.New("has other text in front of BEGIN on the same line; remove any quotes or comment signs")
	errEncrypted = errors.New("has a passphrase: remove it with `openssl pkey`, and store the key as a secret")
)

// lineBreaks undoes what editors, shells and JSON do to a file. A byte order mark also occurs inside concatenated files.
var lineBreaks = strings.NewReplacer(textfile.Mark, "\n", "\r", "\n", `\r`, "\n", `\n`, "\n")

// block is the text from a BEGIN line to its END line. It has either der or err.
type block struct {
	label string
	der   []byte
	err   error
}

// split returns at least one block. Unlike package pem, it ignores white space as RFC 7468's lax grammar does,
// and says why it cannot read a block.
func split(text string) ([]block, error) {
	parts := strings.Split(lineBreaks.Replace(text), beginMarker)
	if len(parts) == 1 {
		return nil, errNotPEM
	}

	var blocks []block
	before := parts[0]
	for _, part := range parts[1:] {
		label, rest, _ := strings.Cut(part, dashes)
		body, after, hasEnd := strings.Cut(rest, endMarker+label+dashes)
		prefix := before[strings.LastIndexByte(before, '\n')+1:]

		b := block{label: label}
		switch {
		case strings.TrimSpace(prefix) != "":
			b.err = errPrefixed
		case strings.HasPrefix(label, "ENCRYPTED"), strings.Contains(body, "4,ENCRYPTED"):
			b.err = errEncrypted
		case !hasEnd:
			b.err = errTruncated
		default:
			b.der, b.err = decodeBase64(body)
		}
		blocks = append(blocks, b)
		before = after
	}
	return blocks, nil
}

func decodeBase64(text string) ([]byte, error) {
	data, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), ""))
	if err != nil || len(data) == 0 {
		return nil, errDamaged
	}
	return data, nil
}

// isDER reports whether data begins with a whole ASN.1 sequence, as certificates and keys do.
func isDER(data []byte) bool {
	var value asn1.RawValue
	_, err := asn1.Unmarshal(data, &value)
	return err == nil && value.Tag == asn1.TagSequence
}

func isKey(b block) bool { return strings.HasSuffix(b.label, "PRIVATE KEY") }

func isCertificate(b block) bool {
	return b.label == "CERTIFICATE" || b.label == "X509 CERTIFICATE" || b.label == trustedLabel
}
