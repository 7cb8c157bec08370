package unexpanded

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestIs(t *testing.T) {
	for _, secret := range []string{
		"${PASSWORD}", "${PASSWORD}\n", "${PASSWORD:-x}", "${A:-${B}}", "$DB_PASSWORD", "${env:PASSWORD}", "$(PASSWORD)", "$(cat password)", "{{ password }}",
		"{{.Values.password}}", "${{ secrets.PASSWORD }}", "Bearer ${TOKEN}", "postgres://ann:${PASSWORD}@db/shop",
		"https://$(TOKEN)@shop.example", "nats://${USER}:{{ password }}@a:4222", "https://a/?b=1&access_token=${TOKEN}", "/health?api_key=${KEY}&b=1",
	} {
		assert.True(t, Is(secret), secret)
	}

	for _, secret := range []string{
		"", "(hidden)", "pa$word", "$PASSWORD", "$K7_xQ", "$DB_PASSWORD!", "x${a}y", "${a}${b}", "$${PASSWORD}", "${}", "$(1)", "{{}}", "{a}", `{"a":{"b":1}}`,
		"{{a}} and {{b}}", "user: ann\npassword: ${PASSWORD}", "postgres://${USER}:real@db/shop", "postgres://ann:x${a}@db", "https://a/${PATH}?q=${Q}",
	} {
		assert.False(t, Is(secret), secret)
	}
}

func TestActionsOfATemplateAreExpanded(t *testing.T) {
	assert.False(t, IsInTemplate("Bearer {{.Params.token}}"))
	assert.False(t, IsInTemplate("https://ann:{{.Params.password}}@a/"))
	assert.True(t, IsInTemplate("https://ann:${PASSWORD}@a/{{.Params.id}}"))
}

func TestCheckAcceptsWhatIsStored(t *testing.T) {
	assert.NoError(t, Check("secret", "${KEY}", "${KEY}"))

	err := Check("secret", "${KEY}", "other")
	assert.ErrorContains(t, err, "secret: the secret is a variable")
	assert.NotContains(t, err.Error(), "KEY")
}
