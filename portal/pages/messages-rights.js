// @ts-check
// What the user may do to one topic or queue, so that its page offers nothing that the server would deny.
import {useSelf} from '../ui/login.js';
import {useGet} from '../ui/server.js';
import {localName, selectedHost} from './messages-vhosts.js';

// In a rule, other characters can be wildcards or need quotes.
const plainName = /^[\w.:-]+$/;

/**
 * useAllowed is false only if the server has said so. In doubt the button is there, and a denial is shown.
 * @param {'admin' | 'write' | 'delete' | 'publish' | 'consume'} action
 * @param {'topic' | 'queue'} kind
 * @param {string} stored
 */
export function useAllowed(action, kind, stored) {
	const host = selectedHost();
	const name = localName(stored);
	const resource = host === '/' ? `${kind}/${name}` : `vhost/${host}/${kind}/${name}`;
	const user = /** @type {{user?: string} | null} */ (useSelf())?.user;
	const canAsk = Boolean(user) && plainName.test(name) && (host === '/' || plainName.test(host));

	const verdict = useGet(canAsk && '/v1/auth/can?' + new URLSearchParams({action, resource}), {every: 60_000});
	return /** @type {{allowed: boolean} | null} */ (verdict.data)?.allowed ?? true;
}
