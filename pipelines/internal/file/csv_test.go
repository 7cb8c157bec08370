package file

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
)

func TestCSVAsSpreadsheetsSaveIt(t *testing.T) {
	for name, text := range map[string]string{
		"clean":           "id,name\n007,Zoë\n2,\n",
		"semicolons":      "id;name\n007;Zoë\n2;\n",
		"tabs":            "id\tname\n007\tZoë\n2\t\n",
		"sep line":        "\uFEFFsep=§\r\nid§name\r\n007§Zoë\r\n2§\r\n",
		"byte order mark": "\uFEFF\"id\";\"name\"\r\n\"007\";\"Zoë\"\r\n2;\"\"",
		"bare CR":         "id,name\r007,Zoë\r2,\r",
		"empty rows":      "\n,\nid,name\n\n007,Zoë\n,\n  \n2,\n,\n",
		"empty columns":   ",id, name ,,\n,007,Zoë,,\n,2,\n",
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, "a.csv", api.ModeCopy)
			f.append("a.csv", text)
			f.expect(`{"id":"007","name":"Zoë"}`, `{"id":"2","name":""}`)
		})
	}
}

func TestCSVRows(t *testing.T) {
	f := newFixture(t, "a.csv", api.ModeCopy)
	f.append("a.csv", "a,\"b,\"\"c\"\"\"\n"+
		"\"x\r\ny\",\"\"\"q\"\",\\\"\n"+
		"5\" disk, \x01\n"+
		"short\n"+
		"1,2,3\n"+
		"\"stray,1\n"+
		"\"ok\",1\n"+
		"Zo\xeb,1\n"+
		"\"open,1\n"+
		"last,1")

	f.expect(`{"a":"x\r\ny","b,\"c\"":"\"q\",\\"}`, `{"a":"5\" disk","b,\"c\"":" \u0001"}`,
		"!line 5: the row has 1 fields, but the header has 2", "!line 6: field 3 has no name", "!line 7: text follows the closing quote",
		`{"a":"ok","b,\"c\"":"1"}`, "!line 9: the text is not valid UTF-8", "!line 10: a quoted field is not closed", `{"a":"last","b,\"c\"":"1"}`)
}

func TestLogWithAGapIsText(t *testing.T) {
	for _, text := range []string{"start\x00\x00\x00restart\nb\n", "\x00\x00a\x00b\n", "gr\xfc\xdfe\n\x00\x00b\n", "a\n\x00b\x00c\x00\n"} {
		require.NoError(t, checkEncoding([]byte(text)), "%q", text)
	}
}

func TestUnreadableFilesNameTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"\xff\xfe\n\x00a\x00":                "not text in UTF-8",
		"\x00a\x00,\x00b":                    "not text in UTF-8",
		"na\xefve,b\n1,2\n":                  "Windows-1252",
		"a,b,a\n1,2,3\n":                     `columns 1 and 3 are both named "a"`,
		"a,b;c\n1,2;3\n":                     "set delimiter",
		"\"a,b\n1,2\n":                       "not closed",
		"PK\x03\x04\x14\x00\x00\x00\x08\x00": "unpack it",
	} {
		f := newFixture(t, "a.csv", api.ModeCopy)
		f.append("a.csv", text)

		_, err := f.read(1)
		require.ErrorContains(t, err, "a.csv: ")
		require.ErrorContains(t, err, want)
		require.Contains(t, Source.Check(t.Context(), f.env)[0].Message, want)
	}
}

func TestSettingsOverrideDetection(t *testing.T) {
	f := newFixture(t, "a.txt", api.ModeCopy)
	f.env.Task.Spec.Source.File.Format, f.env.Task.Spec.Source.File.Delimiter = api.FormatCSV, ";"
	f.append("a.txt", "a,b;c\n1,2;3\n")
	f.expect(`{"a,b":"1,2","c":"3"}`)
}
