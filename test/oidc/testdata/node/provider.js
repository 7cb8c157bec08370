// Usage: node provider.js ADDRESS CALLBACK ACCOUNTS_FILE
//
// Runs oidc-provider with its own login pages, which accept any password. ACCOUNTS_FILE maps login names to
// claims, and is read for each request, so that a test can change a user's groups.
import {readFileSync} from 'node:fs';
import Provider from 'oidc-provider';

const [address, callback, accountsFile] = process.argv.slice(2);
const issuer = new URL(`http://${address}`);

const client = {redirect_uris: [callback], grant_types: ['authorization_code', 'urn:ietf:params:oauth:grant-type:device_code']};
const provider = new Provider(issuer.origin, {
	clients: [
		{...client, client_id: 'confidential', client_secret: 'a secret+with/symbols'},
		{...client, client_id: 'public', token_endpoint_auth_method: 'none'},
	],
	clientAuthMethods: ['client_secret_basic', 'none'],
	pkce: {required: () => true},
	features: {deviceFlow: {enabled: true}},

	// These claims are only in UserInfo, as OpenID Connect Core, section 5.4, asks.
	claims: {email: ['email', 'email_verified'], profile: ['groups']},
	findAccount: (_, id) => ({accountId: id, claims: () => ({sub: id, ...JSON.parse(readFileSync(accountsFile, 'utf8'))[id]})}),
});

provider.listen(Number(issuer.port), issuer.hostname, () => console.log('listening'));
