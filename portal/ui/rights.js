// @ts-check
// What the user may do to one item, so that a page offers nothing that the server would deny.
import {useSelf} from './login.js';
import {useGet} from './server.js';

// In a rule, other characters can be wildcards.
const plainName = /^[\p{L}\p{N}_.:/-]*$/u;

/**
 * useAllowed is false only if the server has said so. In doubt the button is there, and a denial is shown.
 * @param {string} action
 * @param {string} resource As in a rule, such as key/shop/stock.
 * @param {boolean} [isPrefix] The action concerns all the names that begin so.
 */
export function useAllowed(action, resource, isPrefix = false) {
	const self = /** @type {{user?: string} | null} */ (useSelf());
	const canAsk = Boolean(self?.user) && plainName.test(resource);
	const query = new URLSearchParams({action, resource: isPrefix ? resource + '*' : resource});

	const verdict = useGet(canAsk && '/v1/auth/can?' + query, {every: 60_000});
	return /** @type {{allowed: boolean} | null} */ (verdict.data)?.allowed ?? true;
}
