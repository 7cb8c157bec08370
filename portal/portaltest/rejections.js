// @ts-check
// Watches every write of a page, without the page's help. If the server rejects one, or does not respond, a new alert must
// become visible. Otherwise this logs an error, which fails the test.

(() => {
	const patienceMs = 3000;

	// These requests change nothing, and a page may ignore their response when the user has typed on.
	const checks = /\/(validate|preview|explain)(\?|$)|dry_run/;

	/** @type {Set<Promise<void>>} */
	const open = new Set();

	/** @param {Element} element */
	function isInSight(element) {
		const dialog = [...document.querySelectorAll('dialog[open]')].at(-1);
		const isCovered = dialog && !dialog.contains(element) && !element.closest(':popover-open');
		return element.checkVisibility({visibilityProperty: true}) && !isCovered;
	}

	const alerts = () => [...document.querySelectorAll('[role=alert]')].filter((e) => e.textContent?.trim() && isInSight(e));

	/** @param {string} request */
	async function expectAlert(request) {
		const before = new Map(alerts().map((e) => [e, e.textContent]));
		const hasNewAlert = () => alerts().some((e) => before.get(e) !== e.textContent);

		// The test may close the alert at once, so each change of the page counts.
		const {promise: shown, resolve} = Promise.withResolvers();
		const observer = new MutationObserver(() => hasNewAlert() && resolve(true));
		observer.observe(document, {subtree: true, childList: true, attributes: true, characterData: true});
		const look = setInterval(() => hasNewAlert() && resolve(true), 50);
		setTimeout(() => resolve(hasNewAlert()), patienceMs);

		if (!await shown) console.error(`the page does not show that this write failed: ${request}`);
		observer.disconnect();
		clearInterval(look);
	}

	/** @param {string} request */
	function noteRejection(request) {
		const verdict = expectAlert(request).finally(() => open.delete(verdict));
		open.add(verdict);
	}

	const send = window.fetch;
	window.fetch = async (url, options = {}) => {
		const {method = 'GET', body} = options;
		const isCheck = checks.test(String(url)) || typeof body === 'string' && body.includes('"dry_run":true');
		if (method === 'GET' || isCheck) return send(url, options);

		const response = await send(url, options).catch((error) => {
			noteRejection(`${method} ${url}: no response`);
			throw error;
		});

		// A write that needs a login waits for it, and is sent again.
		const needsLogin = response.status === 401 && url !== '/v1/auth/login';
		if (!response.ok && !needsLogin) noteRejection(`${method} ${url}: ${response.status}`);
		return response;
	};

	Object.assign(window, {portaltestRejections: () => Promise.all(open)});
})();
