package objectstore

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"nekoq/services/errs"
)

// permission is what a request needs, in the words of Amazon's policies.
type permission string

const (
	listBucket   permission = "s3:ListBucket"
	getObject    permission = "s3:GetObject, or s3:ListBucket, without which a missing object is denied too"
	putObject    permission = "s3:PutObject"
	deleteObject permission = "s3:DeleteObject"
)

// perRequest matches the URL and the local port in an error, which would make one outage look like many.
var perRequest = regexp.MustCompile(`^\w+ "http\S+ | http\S+ Retry again|\S+->`)

// wrap turns the library's error into one that says what to do, and whether to try again.
func (b *bucket) wrap(ctx context.Context, needs permission, err error) error {
	if ctx.Err() != nil { // the library ends a cancelled listing without an error
		return errs.From(ctx.Err())
	}
	if _, ours := errors.AsType[*errs.Error](err); ours || err == nil {
		return err
	}

	var advice string
	var class error
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok {
		advice, class = diagnoseResponse(response, needs, b.isAnonymous)
	} else {
		advice, class = diagnoseConnection(err)
	}

	reason := strings.TrimSuffix(perRequest.ReplaceAllString(err.Error(), ""), ".")
	if advice != "" {
		advice = "; " + advice
	}
	return errs.New(errs.Unavailable, "bucket %s at %s cannot be used: %.500s%s", b.name, b.client.EndpointURL().Host, reason, advice).Wrap(class)
}

func (b *bucket) isAnonymous() bool {
	value, err := b.client.GetCreds()
	return err == nil && value.SignerType.IsAnonymous()
}

// diagnoseConnection explains a request without a usable response. class is errPermanent, or nil if it is doubtful.
func diagnoseConnection(err error) (advice string, class error) {
	_, isUnknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	_, isBadCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case isUnknownCA:
		return "name its CA in the option ca_file", errPermanent
	case isBadCertificate:
		return "check the options endpoint and addressing, and the clock", errPermanent
	case errors.Is(err, http.ErrSchemeMismatch):
		return "start the endpoint with http://", errPermanent
	default:
		return "", nil
	}
}

const checkCredentials = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the option credentials_file"

// rejections lists the causes that providers report, mostly with the status 403. Some have no code of their own,
// and differ from a missing permission only by a phrase in the message.
var rejections = []struct {
	codes, phrases []string
	advice         string
}{
	{
		codes:  []string{"RequestTimeTooSkewed"},
		advice: "this machine's clock differs from the store's; set it",
	},
	{
		codes:  []string{"ExpiredToken", "ExpiredTokenException", "InvalidToken", "InvalidTokenId", "TokenRefreshRequired"},
		advice: "the session token has expired or is invalid; renew it, or use credentials that do not expire",
	},
	{
		codes:  []string{"InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidSecurity", "Unauthorized"},
		advice: checkCredentials,
	},
	{
		codes:   []string{"QuotaExceeded", "XMinioAdminBucketQuotaExceeded", "XMinioStorageFull", "InsufficientStorage", "CapExceeded"},
		phrases: []string{"cap exceeded", "quota exceeded"},
		advice:  "the store is full, or has reached a quota or cap; raise that, or free some space",
	},
	{
		codes:   []string{"ObjectLocked", "ObjectLockedByBucketPolicy", "RetentionPolicyNotMet", "ObjectUnderActiveHold"},
		phrases: []string{"object lock", "worm protected"},
		advice:  "an object lock or a retention rule protects the object; keep its period shorter than backup.keep_for",
	},
	{
		codes:  []string{"InvalidObjectState"},
		advice: "the object is in an archive storage class; restore it there, and remove the lifecycle rule that moved it",
	},
	{
		codes:  []string{"AccountProblem", "AllAccessDisabled", "NotEntitled", "NotSignedUp"},
		advice: "the provider has disabled the account or the bucket",
	},
	{
		codes:  []string{minio.NoSuchBucket},
		advice: "create it, or check its name and the options endpoint and addressing",
	},
}

var (
	temporaryCodes = []string{
		"SlowDown", "InternalError", "ServiceUnavailable", "RequestTimeout", "OperationAborted", "BadDigest", "IncompleteBody",
		"Throttling", "ThrottlingException", "RequestLimitExceeded", "RequestThrottled",
	}
	regionCodes = []string{"AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion", "InvalidRegionName", "IllegalLocationConstraintException"}
)

// diagnoseResponse explains an error response. class is errPermanent or errTemporary.
func diagnoseResponse(r minio.ErrorResponse, needs permission, isAnonymous func() bool) (advice string, class error) {
	if isTemporary(r) {
		return "", errTemporary
	}

	message := strings.ToLower(r.Message)
	isInMessage := func(phrase string) bool { return strings.Contains(message, phrase) }
	for _, cause := range rejections {
		if slices.Contains(cause.codes, r.Code) || slices.ContainsFunc(cause.phrases, isInMessage) {
			return cause.advice, errPermanent
		}
	}

	isWrongRegion := slices.Contains(regionCodes, r.Code) || r.StatusCode == http.StatusMovedPermanently
	isDenied := r.StatusCode == http.StatusForbidden || r.StatusCode == http.StatusUnauthorized
	switch {
	case isWrongRegion && r.Region != "":
		return "set the option region=" + r.Region, errPermanent
	case isWrongRegion:
		return "check the options region and endpoint", errPermanent
	case isDenied && isAnonymous():
		return "no credentials were found; " + checkCredentials, errPermanent
	case isDenied && r.Code == minio.AccessDenied:
		return "the credentials lack the permission " + string(needs), errPermanent
	default:
		return "", errPermanent
	}
}

func isTemporary(r minio.ErrorResponse) bool {
	switch r.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	default:
		return r.StatusCode >= http.StatusInternalServerError || slices.Contains(temporaryCodes, r.Code)
	}
}
