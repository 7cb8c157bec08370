// Package rest has the HTTP handlers of the authentication operations that set a cookie, redirect the
// browser or accept OAuth forms.
package rest

import (
	"context"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/access"
	"nekoq/services/access/api"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
)

// Forms returns the custom handlers with their OpenAPI documentation.
func Forms() []httpapi.Form {
	return []httpapi.Form{
		httpapi.FormOf(&api.LogIn, documentLogIn, httpapi.OrFail(logIn)), httpapi.FormOf(&api.LogOut, documentLogOut, httpapi.OrFail(logOut)),
		httpapi.FormOf(&api.BeginOIDC, documentBegin, httpapi.OrFail(beginOIDC), httpapi.Errors(writeLoginFailure)),
		httpapi.FormOf(&api.FinishOIDC, documentFinish, httpapi.OrFail(finishOIDC), httpapi.Errors(writeLoginFailure), httpapi.AnyQuery()),
		httpapi.FormOf(&api.GetAccessToken, documentToken, httpapi.OrFail(getToken)),
	}
}

func documentLogIn(s *httpapi.Server, doc *huma.Operation) {
	doc.RequestBody = &huma.RequestBody{Required: true, Content: httpapi.JSON[api.LogInRequest](s, "").Content}
	doc.Responses["200"] = httpapi.JSON[api.Session](s, "The session; the cookie "+access.CookieName+" is also set")
}

func logIn(c *gin.Context, do func(ctx context.Context, req *api.LogInRequest) (*api.Session, error)) error {
	var req api.LogInRequest
	if err := httpapi.ReadJSON(c, &req); err != nil {
		return err
	}
	session, err := do(c.Request.Context(), &req)
	if err != nil {
		return err
	}
	setCookie(c, session.Token, session.Until)
	httpapi.WriteJSON(c, http.StatusOK, session)
	return nil
}

func documentLogOut(_ *httpapi.Server, doc *huma.Operation) {
	doc.Responses["204"] = &huma.Response{Description: "Forgotten"}
}

func logOut(c *gin.Context, do func(ctx context.Context, req *operation.Empty) (*operation.Empty, error)) error {
	if _, err := do(c.Request.Context(), &operation.Empty{}); err != nil {
		return err
	}
	setCookie(c, "", time.Unix(1, 0))
	c.Status(http.StatusNoContent)
	return nil
}

// setCookie sets the session cookie, which is hidden from scripts and not sent with cross-site requests.
func setCookie(c *gin.Context, value string, expires time.Time) {
	http.SetCookie(c.Writer, &http.Cookie{
		Name: access.CookieName, Value: value, Path: "/", Expires: expires,
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: c.Request.TLS != nil,
	})
}

// flowCookie holds the state of an OpenID Connect login until the callback. It is SameSite=Lax, because
// the browser arrives at the callback from the provider's site.
const flowCookie = "nekoq_oidc"

func queryParam(name, doc string) *huma.Param {
	return &huma.Param{Name: name, In: "query", Description: doc, Schema: &huma.Schema{Type: "string"}}
}

func documentBegin(_ *httpapi.Server, doc *huma.Operation) {
	doc.Parameters = append(doc.Parameters, queryParam("return", "Path on this server to which the browser is redirected after login. Default: /portal/."))
	doc.Responses["303"] = &huma.Response{Description: "Redirect to the provider"}
}

func beginOIDC(c *gin.Context, do func(ctx context.Context, req *api.OIDCRequest) (*api.OIDCBegin, error)) error {
	scheme := "http://"
	if c.Request.TLS != nil {
		scheme = "https://"
	}
	resp, err := do(c.Request.Context(), &api.OIDCRequest{Return: c.Query("return"), At: scheme + c.Request.Host})
	if err != nil {
		return err
	}
	http.SetCookie(c.Writer, &http.Cookie{
		Name: flowCookie, Value: resp.Flow, Path: access.CallbackPath, MaxAge: int(time.Hour / time.Second),
		HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: c.Request.TLS != nil,
	})
	c.Redirect(http.StatusSeeOther, resp.URL)
	return nil
}

func documentFinish(_ *httpapi.Server, doc *huma.Operation) {
	for _, name := range []string{"code", "state", "error", "error_description"} {
		doc.Parameters = append(doc.Parameters, queryParam(name, "Set by the provider."))
	}
	doc.Responses["303"] = &huma.Response{Description: "Redirect to the original page, with the cookie " + access.CookieName}
}

func finishOIDC(c *gin.Context, do func(ctx context.Context, req *api.OIDCAnswer) (*api.Session, error)) error {
	req := api.OIDCAnswer{Code: c.Query("code"), State: c.Query("state"), Error: c.Query("error"), Description: c.Query("error_description")}
	if cookie, err := c.Request.Cookie(flowCookie); err == nil {
		req.Flow = cookie.Value
	}
	http.SetCookie(c.Writer, &http.Cookie{Name: flowCookie, Path: access.CallbackPath, MaxAge: -1, HttpOnly: true}) // single use

	session, err := do(c.Request.Context(), &req)
	if err != nil {
		return err
	}
	setCookie(c, session.Token, session.Until)
	c.Redirect(http.StatusSeeOther, session.Return)
	return nil
}

func documentToken(s *httpapi.Server, doc *huma.Operation) {
	body := httpapi.JSON[api.AccessTokenRequest](s, "").Content
	body[formType] = &huma.MediaType{
		Schema: &huma.Schema{
			Type:        "object",
			Description: "OAuth form: grant_type client_credentials with client_id and client_secret, or grant_type refresh_token; optionally audience.",
		},
	}
	doc.RequestBody = &huma.RequestBody{Content: body}
	doc.Responses["200"] = httpapi.JSON[api.AccessToken](s, "The access token")
}

const formType = "application/x-www-form-urlencoded"

// getToken accepts JSON, or the RFC 6749 form that OAuth libraries send.
func getToken(c *gin.Context, do func(ctx context.Context, req *api.AccessTokenRequest) (*api.AccessToken, error)) error {
	var req api.AccessTokenRequest
	switch {
	case c.ContentType() == formType:
		req = api.AccessTokenRequest{
			Key:          c.PostForm("client_id"),
			Secret:       c.PostForm("client_secret"),
			RefreshToken: c.PostForm("refresh_token"),
			Audience:     c.PostForm("audience"),
		}
	case c.Request.ContentLength != 0:
		if err := httpapi.ReadJSON(c, &req); err != nil {
			return err
		}
	}

	token, err := do(c.Request.Context(), &req)
	if err != nil {
		return err
	}
	c.Header("Cache-Control", "no-store")
	httpapi.WriteJSON(c, http.StatusOK, token)
	return nil
}
