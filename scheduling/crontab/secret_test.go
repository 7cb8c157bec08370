package crontab_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/scheduling/api"
	"nekoq/scheduling/crontab"
)

func TestSecretsAreFound(t *testing.T) {
	for text, name := range map[string]string{
		"DB_PASSWORD=x\n@daily backup":                         "DB_PASSWORD",
		"DB_PASSWORD = '$ecret'\n@daily backup":                "DB_PASSWORD",
		"MYSQL_PWD=x\n@daily backup":                           "MYSQL_PWD",
		"DBPASS=x\n@daily backup":                              "DBPASS",
		"S3_ACCESS_KEY=x\n@daily backup":                       "S3_ACCESS_KEY",
		"db.password=x\n@daily backup":                         "password",
		"DATABASE_URL=postgres://shop:x@db/shop\n@daily dump":  "the password in a URL",
		"@daily PGPASSWORD=x pg_dump":                          "PGPASSWORD",
		"@daily PGPASSWORD='x y' pg_dump":                      "PGPASSWORD",
		`@daily mysqldump --password="x"`:                      "password",
		"AWS_SECRET_ACCESS_KEY=/wjalr/XUtnFEMI\n@daily backup": "AWS_SECRET_ACCESS_KEY",
		"STRIPE_KEY=sk_live_x\n@daily bill":                    "STRIPE_KEY",
		"MAPS_KEY=0123456789abcdef0123\n@daily draw":           "MAPS_KEY",
		"SECRET_KEY_BASE=x\n@daily rake":                       "SECRET_KEY_BASE",
		"DB_PASSWORD_2=x\n@daily backup":                       "DB_PASSWORD_2",
		"@daily mongodump --password x":                        "the password after --password",
		"@daily sshpass -p 'x' ssh db":                         "the password after -p",
		"@daily redis-cli -h db -a x save":                     "the password after -a",
		"@daily sync --api-key=x":                              "api-key",
		"@daily mysqldump -u root -px shop":                    "the password after -p",
		"@daily curl -u 'shop:x' example.com":                  "the password after -u",
		"@daily curl -H 'Authorization: Bearer x' example.com": "the Authorization header",
	} {
		assert.Equal(t, []string{name}, crontab.NewSecrets(parse(t, text, crontab.Options{}), nil), text)
	}
}

func TestOrdinaryValuesAreNoSecrets(t *testing.T) {
	for _, text := range []string{
		"LANG=C\nPWD=x\nDB_PASSWORD=\n@daily backup",
		"GOOGLE_APPLICATION_CREDENTIALS=/etc/key.json\n@daily backup",
		`@daily PGPASSWORD="$(cat /etc/pw)" pg_dump`,
		"@daily backup --token=$TOKEN --password-file=pw",
		"@daily curl http://localhost:8080/a@b https://shop:$PW@example.com",
		"@daily backup\nDB_PASSWORD=unused",
		"@daily ssh -o PasswordAuthentication=no db",
		"TOKEN_URL=https://example.com/token\nMAX_TOKENS=100\nUSE_TOKEN=true\n@daily ask",
		"RESTIC_PASSWORD_COMMAND=pass show restic\n@daily restic backup",
		"CACHE_KEY=daily_report_2\nGPG_KEY=0123456789ABCDEF0123\nSSH_KEY=/home/Shop/id\nCREDENTIALS=/keys/Shop.json\n@daily backup",
		`@daily pg_dump --no-password shop; mongodump --password "$PW"; login --password --quiet`,
		"@daily sshpass -f pw ssh -p 22 db; redis-cli -a $PW save | tee -a log",
		"TOKEN_FILE=token.txt\n@daily backup",
		"SECRET_NAME=shop\nTOKEN_TTL=60\nBYPASS=1\nSORT_KEY=date\n@daily backup",
		`@daily mysqldump -P3306 --port=3306 -p"$PW" shop && cp -pr dump old`,
		`@daily curl -u shop:$PW -H "Authorization: Bearer $TOKEN" example.com`,
	} {
		assert.Empty(t, crontab.NewSecrets(parse(t, text, crontab.Options{}), nil), text)
	}
}

func TestAStoredSecretIsNotNew(t *testing.T) {
	stored := parse(t, "DB_PASSWORD=x y\n@daily backup", crontab.Options{})[0]
	existing := []api.Job{{Name: stored.Name, JobSpec: stored.JobSpec}}

	for text, want := range map[string][]string{
		"DB_PASSWORD=x y\n@daily backup":                nil,
		"DB_PASSWORD=x y\nLANG=C\n@daily backup":        nil,
		"DB_PASSWORD=x z\n@daily backup":                {"DB_PASSWORD"},
		"DB_PASSWORD=x y\n@daily backup\n@daily report": {"DB_PASSWORD"},
	} {
		assert.Equal(t, want, crontab.NewSecrets(parse(t, text, crontab.Options{}), existing), text)
	}
}
