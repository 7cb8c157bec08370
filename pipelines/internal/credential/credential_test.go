package credential

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/services/outgoing"
)

// fill sets every credential below v to a URL with a password of its own, and notes that by field.
func fill(t *testing.T, v reflect.Value, field string, passwords map[string]string) {
	if v.Type() == reflect.TypeFor[api.Credential]() {
		passwords[field] = fmt.Sprint("pw", len(passwords))
		v.Set(reflect.ValueOf(api.Credential{Value: fmt.Sprintf("https://ann:%[1]s@h%[1]s", passwords[field])}))
		return
	}

	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem(), field, passwords)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0), field+"[0]", passwords)
	case reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem()
		fill(t, element, field+".x", passwords)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("x"), element)
	case reflect.Struct:
		for i := range v.NumField() {
			name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ",")
			fill(t, v.Field(i), strings.TrimPrefix(field+"."+name, "."), passwords)
		}
	case reflect.String:
		assert.False(t, outgoing.IsSecretName(field) || strings.HasSuffix(field, "url"), "%s may hold a secret: make it an api.Credential", field)
	}
}

func TestEveryCredentialIsWalkedBoundAndRedacted(t *testing.T) {
	var task api.Task
	passwords := map[string]string{}
	fill(t, reflect.ValueOf(&task.Spec).Elem(), "", passwords)
	require.Contains(t, passwords, "steps[0].plugin.secrets.x")

	var all []Resolved
	for field, c := range task.Spec.Credentials() {
		all, task.Confidential = append(all, Resolved{Field: field, Value: c.Value, Secret: true, Composed: true}), append(task.Confidential, field)
	}

	for field, secret := range passwords {
		i := slices.Index(task.Confidential, field)
		require.NotEqual(t, -1, i, "add %s to Spec.Credentials", field)
		assert.Equal(t, strings.Contains(field, ".plugin."), roleOf(field) == opaque, "add %s to roleOf", field)
		assert.Equal(t, "(hidden) at (hidden)", Redactor(&task).Text(secret+" at h"+secret), field)

		moved := slices.Clone(all)
		moved[i].Value += ".example"
		assert.Equal(t, roleOf(field) == password, slices.Equal(Bindings("p", all), Bindings("p", moved)), field)
	}
}

func TestWhichChangesRedirectASecret(t *testing.T) {
	plain := func(field, value string) Resolved { return Resolved{Field: "sink." + field, Value: value} }
	secret := func(field, value string) Resolved {
		return Resolved{Field: "sink." + field, Value: value, Secret: true}
	}
	composed := func(field, value string) Resolved {
		return Resolved{Field: "sink." + field, Value: value, Secret: true, Composed: true, Nested: []string{"a/b/password"}}
	}
	header, key := secret("http.headers.X-Key", "k"), secret("plugin.secrets.password", "k")

	// OLD changes in the first credential.
	for redirects, cases := range map[bool][][]Resolved{
		true: {
			{plain("http.url", "https://OLD/"), header},
			{plain("http.url", "https://host/OLD"), header},
			{secret("http.url", "https://OLD/"), plain("http.secret", "k")},
			{plain("http.headers.host", "OLD"), plain("http.url", "https://host/?token=k")},
			{composed("postgres.url", "postgres://ann:k@OLD/shop")},
			{composed("postgres.url", "postgres://OLD/?:k@host/shop")},
			{composed("mysql.url", "mysql://ann:k@host/shop?ssl-mode=OLD")},
			{plain("kafka.ca", "OLD"), secret("kafka.sasl.password", "k")},
			{plain("plugin.secrets.target", "OLD"), key},
			{secret("plugin.secrets.db_host", "OLD"), key},
			{secret("plugin.secrets.cache", "redis://OLD"), key},
			{composed("plugin.secrets.dsn", "host=OLD password=k")},
		},
		false: {
			{secret("http.headers.X-Key", "OLD"), plain("http.url", "https://host/")},
			{secret("http.url", "https://OLD:OLD@host/OLD?t=OLD"), header},
			{plain("http.url", "https://ann:OLD@host/?token=OLD"), header},
			{composed("postgres.url", "postgres://OLD:OLD@host/shop?application_name=OLD")},
			{secret("postgres.url", "postgres://ann:k@OLD/shop"), header},
			{secret("kafka.sasl.password", "OLD"), plain("kafka.ca", "ca")},
			{secret("plugin.secrets.login", "OLD"), key},
			{composed("plugin.secrets.dsn", "host=db password=OLD")},
		},
	} {
		for _, all := range cases {
			before := Bindings("p", all)
			all[0].Value = strings.ReplaceAll(all[0].Value, "OLD", "NEW")
			assert.Equal(t, redirects, !slices.Equal(before, Bindings("p", all)), "%v", all)
		}
	}
}

// Digests are stored. If they change, an upgrade stops every pipeline that has a secret.
func TestDigestsAreStable(t *testing.T) {
	bindings := Bindings("p", []Resolved{
		{Field: "source.postgres.url", Value: "postgres://ann:k@db/shop?sslmode=require", Secret: true, Composed: true, Nested: []string{"a/b/c"}},
		{Field: "steps[0].plugin.secrets.dsn", Value: "host=db password=k", Secret: true, Composed: true, PlainHash: "1"},
		{Field: "sink.http.url", Value: "https://host/path", Secret: true, PlainHash: "2"},
		{Field: "sink.http.headers.Host", Value: "other"},
		{Field: "sink.http.secret", Value: "k"},
	})
	require.Equal(t, "1fc128f8c15a16e11bb98279e01c5009", digest(fmt.Sprint(bindings)))
}

func TestEachHostOfAListIsBoundAndRedacted(t *testing.T) {
	const field, url = "source.postgres.url", "postgres://ann:hun,ter2@one:5433,[::1],two/shop"
	bindings := func(url string) []Binding {
		return Bindings("p", []Resolved{{Field: field, Value: url, Secret: true, Composed: true}})
	}
	require.Equal(t, bindings(url), bindings(strings.Replace(url, "hun,ter2", "rotated", 1)))
	require.NotEqual(t, bindings(url), bindings(strings.Replace(url, "two", "other", 1)))

	task := api.Task{Confidential: []string{field}}
	task.Spec.Source.Postgres = &api.DatabaseSource{URL: api.Credential{Value: url}}
	require.Equal(t, "(hidden) and (hidden) refuse (hidden)", Redactor(&task).Text("one and two refuse hun,ter2"))
}
