package objectstore

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"strings"
)

// listingGuard fails a listing whose response has the status 200 but another body, such as an error or the page of
// a proxy. The library would take any XML for the last page of the listing, and so hide the objects after it.
type listingGuard struct{ http.RoundTripper }

// maxPrologBytes limits how far a response is searched for its first element.
const maxPrologBytes = 4 << 10

var errNoListing = errors.New("the response to a listing is no list of objects")

func (g listingGuard) RoundTrip(req *http.Request) (*http.Response, error) {
	response, err := g.RoundTripper.RoundTrip(req)
	if err != nil || response.StatusCode != http.StatusOK || !req.URL.Query().Has("list-type") {
		return response, err
	}

	var start bytes.Buffer
	if err := checkListing(io.TeeReader(io.LimitReader(response.Body, maxPrologBytes), &start)); err != nil {
		_ = response.Body.Close()
		return nil, err
	}

	response.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&start, response.Body), response.Body}
	return response, nil
}

// checkListing reads a body up to its first element. Servers differ in how they end the name ListBucketResult.
func checkListing(body io.Reader) error {
	decoder := xml.NewDecoder(body)
	for {
		token, err := decoder.RawToken()
		if _, isSyntax := errors.AsType[*xml.SyntaxError](err); isSyntax || err == io.EOF {
			return errNoListing
		}
		if err != nil {
			return err
		}

		if element, ok := token.(xml.StartElement); ok {
			if !strings.HasPrefix(element.Name.Local, "List") {
				return errNoListing
			}
			return nil
		}
	}
}
