package objectstore

import (
	"fmt"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"nekoq/services/errs"
)

// credentialsFile rejects a file without keys, with which the library would send unsigned requests.
type credentialsFile struct{ credentials.FileAWSCredentials }

func newCredentialsFile(name string) *credentials.Credentials {
	return credentials.New(&credentialsFile{credentials.FileAWSCredentials{Filename: name}})
}

func (f *credentialsFile) Retrieve() (credentials.Value, error) {
	return f.RetrieveWithCredContext(nil)
}

func (f *credentialsFile) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	value, err := f.FileAWSCredentials.RetrieveWithCredContext(cc)
	if err != nil {
		return credentials.Value{}, fmt.Errorf("credentials_file %s: %w", f.Filename, err)
	}

	if value.AccessKeyID == "" || value.SecretAccessKey == "" {
		return credentials.Value{}, errs.New(errs.Unavailable,
			"credentials_file: %s has no keys; its profile (default, or AWS_PROFILE) needs aws_access_key_id and aws_secret_access_key "+
				"in lower case, on lines that end with LF or CRLF", f.Filename).Wrap(errPermanent)
	}
	return value, nil
}
