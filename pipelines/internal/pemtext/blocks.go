package pemtext

import (
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"strings"
	"unicode/utf8"
)

const (
	dashes      = "-----"
	beginMarker = dashes + "BEGIN "
	endMarker   = dashes + "END "
)

// The errors of this package continue a sentence that begins with the name of a value.
var (
	errTruncated = errors.New("is truncated: a BEGIN line has no matching END line; copy the whole file")
	errDamaged   = errors.New("is damaged between its BEGIN and END lines; copy the file again")
	errPrefixed  = errors.New("has other text in front of BEGIN on the same line; remove any quotes or comment signs")
	errEncrypted = errors.New("has a passphrase: remove it with `openssl pkey`, and store the key as a secret")
)

// lineBreaks undoes what editors, shells and JSON do to a file. A byte order mark also occurs inside concatenated files.
var lineBreaks = strings.NewReplacer("\ufeff", "\n", "\r", "\n", `\r`, "\n", `\n`, "\n")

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
		return nil, explainNoPEM(text)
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

// explainNoPEM says what a text without a BEGIN line seems to be.
func explainNoPEM(text string) error {
	decoded, _ := decodeBase64(text)
	looksLikePath := strings.ContainsAny(text, `./\`) && !strings.Contains(strings.TrimSpace(text), "\n")

	switch {
	case strings.Contains(text, "B\x00E\x00G\x00I\x00N"):
		return errors.New("is in UTF-16: save the file as UTF-8")
	case strings.Contains(string(decoded), beginMarker):
		return errors.New("is encoded in base64 once more, as in a Kubernetes Secret: decode it with `base64 -d`")
	case isDER(decoded), strings.Contains(text, endMarker):
		return errors.New("lacks its BEGIN line: copy the whole file, with its first and last lines")
	case !utf8.ValidString(text), strings.Contains(text, "\x00"):
		return errors.New("is binary: convert it to PEM with `openssl x509`, `openssl pkey` or `openssl pkcs12`")
	case strings.Contains(text, "BEGIN%20"), strings.Contains(text, "BEGIN+"):
		return errors.New("is still URL-encoded: encode it only in a URL, only once, and with %20 for a space")
	case looksLikePath:
		return errors.New("cannot name a file: use the file's content, percent-encoded if in a URL")
	}
	return errors.New("is not PEM: use the content of a file that has BEGIN and END lines")
}

// explainOther says what a block is that was given in place of the wanted kind.
func explainOther(b block, wanted string) error {
	found, remedy := "another kind of PEM", "use the file that holds one"
	switch {
	case isKey(b):
		found, remedy = "a private key", "check whether the certificate and the key are swapped"
	case isCertificate(b):
		found, remedy = "a certificate", "check whether the certificate and the key are swapped"
	case strings.HasSuffix(b.label, "CERTIFICATE REQUEST"):
		found, remedy = "a certificate request", "use the file that the CA has issued for it, or the key that it was made with"
	case strings.HasSuffix(b.label, "PUBLIC KEY"):
		found = "a public key"
	case b.label == "PKCS7":
		found, remedy = "PKCS #7", "convert it with `openssl pkcs7 -print_certs`"
	case b.err != nil:
		return b.err
	}
	return errors.New("holds " + found + ", but no " + wanted + ": " + remedy)
}

func isKey(b block) bool { return strings.HasSuffix(b.label, "PRIVATE KEY") }

func isCertificate(b block) bool {
	return b.label == "CERTIFICATE" || b.label == "X509 CERTIFICATE" || b.label == trustedLabel
}
