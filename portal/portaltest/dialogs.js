// @ts-check
// The half of dialogs.go that runs in the page.

(() => {
	const topDialog = () => /** @type {HTMLDialogElement | undefined} */ ([...document.querySelectorAll('dialog[open]')].at(-1));
	const nextFrame = () => new Promise((done) => requestAnimationFrame(() => setTimeout(done)));

	let openRequests = 0;
	const send = window.fetch;
	window.fetch = (url, options) => {
		openRequests++;
		return send(url, options).finally(() => openRequests--);
	};

	// A response may start the next request, a frame or two later.
	async function rest() {
		for (let quietFrames = 0; quietFrames < 4; quietFrames = openRequests > 0 ? 0 : quietFrames + 1) await nextFrame();
	}

	/**
	 * openers returns the controls that may open a dialog, by their names: the buttons whose label ends in an ellipsis,
	 * and the first row of each table.
	 */
	function openers() {
		const scope = topDialog() ?? document.querySelector('main');
		const all = (/** @type {string} */ selector) => /** @type {HTMLElement[]} */ ([...scope?.querySelectorAll(selector) ?? []])
			.filter((e) => e.checkVisibility() && !e.matches(':disabled'));

		const buttons = all('button').filter((e) => e.innerText.endsWith('…')).map((e) => /** @type {const} */ ([e.innerText, e]));
		const rows = all('tbody tr[tabindex]:first-child').map((e, i) => /** @type {const} */ ([`row of table ${i + 1}`, e]));
		return new Map([...buttons, ...rows]);
	}

	Object.assign(window, {portaltestDialogs: {
		/** names selects a row of each list, which brings up its actions, and then lists the openers. */
		async names() {
			await rest();
			for (const box of document.querySelectorAll('tbody tr:first-child td.pick input:not(:checked)')) {
				/** @type {HTMLElement} */ (box).click();
			}
			await nextFrame();
			return [...openers().keys()];
		},

		/** @param {string} name */
		async click(name) {
			const opener = openers().get(name);
			opener?.click();
			await rest();
			return Boolean(opener);
		},

		rest,
		title: () => topDialog()?.matches(':not(.palette)') ? topDialog()?.ariaLabel : '',

		async close() {
			for (let dialog = topDialog(); dialog; dialog = topDialog()) {
				dialog.close();
				await nextFrame();
			}
		},

		/** obstacle returns what keeps a user from the main button of the dialog, or from its last one if it has none. */
		async obstacle() {
			await nextFrame();
			const dialog = topDialog();
			if (!dialog) return '';

			const frame = dialog.getBoundingClientRect();
			const isInWindow = frame.top >= 0 && frame.left >= 0 && frame.bottom <= innerHeight + 1 && frame.right <= innerWidth + 1;
			if (!isInWindow) return 'the dialog is partly outside the window';
			if (dialog.scrollWidth > dialog.clientWidth + 1) return 'the dialog scrolls sideways';

			const buttons = [...dialog.querySelectorAll('button')].filter((e) => e.checkVisibility());
			const button = buttons.findLast((e) => e.matches('.main')) ?? buttons.at(-1);
			if (!button) return 'the dialog has no button, so a phone cannot close it';

			button.scrollIntoView({block: 'nearest'});
			const box = button.getBoundingClientRect();
			const isReached = button.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2));
			return isReached ? '' : `the button "${button.innerText}" is covered, or outside the window`;
		},
	}});
})();
