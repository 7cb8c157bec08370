package errs

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite docs/reference/errors.md")

// docs/reference/errors.md matches Table.
func TestDocumentIsTheTable(t *testing.T) {
	var b strings.Builder
	b.WriteString("# Errors\n\n<!-- Generated from services/errs by \"make fix-golden\". Do not edit. -->\n\n" +
		"Every error has one of these stable codes. The REST API returns errors as `application/problem+json` (RFC 9457) with the fields\n" +
		"`code`, `detail`, `request_id`, `retryable` and `errors` (field, value, limit, help). `detail` names the field, value, limit or file at fault.\n" +
		"A *retryable* request can be sent again unchanged.\n\n| code | HTTP | retryable | meaning |\n|---|---|---|---|\n")
	for _, r := range Table {
		retry := "no"
		if r.Retryable {
			retry = "yes"
		}
		fmt.Fprintf(&b, "| `%s` | %d | %s | %s |\n", r.Code, r.Status, retry, r.Doc)
	}
	const path = "../../docs/reference/errors.md"
	if *update {
		if err := os.WriteFile(path, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(have) != b.String() {
		t.Fatal("docs/reference/errors.md is out of date: run make fix-golden")
	}
}
