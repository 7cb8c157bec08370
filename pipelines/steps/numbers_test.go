package steps

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestManualsRecipeKeepsTheDigitsOfCSVNumbers(t *testing.T) {
	manual, err := os.ReadFile("../../docs/build/pipelines-files.md")
	require.NoError(t, err)
	recipe := regexp.MustCompile(`- jq: '(\.data \| \.amount .*)'`).FindSubmatch(manual)
	require.NotNil(t, recipe, "the manual has no recipe")
	convert := func(field string) string {
		results, _ := run(t, fmt.Sprintf(`[{"jq": %q}]`, recipe[1]), samples(t, fmt.Sprintf(`{"amount":%q}`, field)))
		require.Len(t, results, 1)
		return results[0]
	}

	for _, number := range []string{"12345678901234567.89", "-0.10000000000000000010", "18446744073709551617", "1e400"} {
		require.Equal(t, `1 {"amount":`+number+`}`, convert(number))
	}
	require.Equal(t, `1 {"amount":null}`, convert(""))
	for _, bad := range []string{"1,5", "007", "true", "null", "[1]", "NaN"} {
		require.Contains(t, convert(bad), " ! ")
	}
}

func TestUntouchedNumbersKeepTheirSpelling(t *testing.T) {
	const data = `[-0,1.10,1E+2,1e-400,1e400,12345678901234567.89,18446744073709551617]`
	for _, step := range []string{
		`{"jq": ".data | map(select(. != 5))"}`,
		`{"jq": ".data | walk(.) | tojson | fromjson"}`,
		`{"jq": ".data | map(tostring | fromjson)"}`,
		`{"jq": ".data | \"[\" + join(\",\") + \"]\" | fromjson"}`,
		`{"jq": ".data | \"[\" + @csv + \"]\" | fromjson"}`,
		`{"template": "$.data[?@ != 5]"}`,
		`{"filter": {"data": [{"numeric": [">", 5]}]}}`,
	} {
		results, _ := run(t, "["+step+"]", samples(t, data))
		require.Equal(t, []string{"1 " + data}, results, step)
	}
}
