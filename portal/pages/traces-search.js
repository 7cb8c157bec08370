// @ts-check
// Traces by attribute.
import {html} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {t} from '../ui/text.js';
import {useFields} from './hosts-parts.js';
import {Range, rangeOf} from './traces-parts.js';
import {Matches} from './traces-service.js';

/** @param {{url: URL}} props */
export function TraceSearch({url}) {
	const filter = {attributes: url.searchParams.get('attributes') ?? '', service: url.searchParams.get('service') ?? ''};
	const query = {...filter, since: rangeOf(url), limit: 100};

	return html`<div class="row tools"><${Filter} key=${JSON.stringify(filter)} filter=${filter} /><${Range} url=${url} /></div>
		${filter.attributes || filter.service
			? html`<${Matches} title=${t`Newest traces`} query=${query} empty=${t`No traces match in this time range.`} />`
			: html`<p class="empty">${t`Enter attributes of a span or its resource, such as order.id=4711.`}</p>`}`;
}

/** @param {{filter: {attributes: string, service: string}}} props */
function Filter({filter}) {
	const {fields, input} = useFields(filter);
	const submit = (/** @type {Event} */ e) => {
		e.preventDefault();
		setQuery({attributes: fields.attributes.trim(), service: fields.service.trim()});
	};
	return html`<form class="inline" onSubmit=${submit}>
		<input type="search" aria-label=${t`Attributes`} placeholder=${t`attribute=value`} ...${input('attributes')} />
		<input class="narrow" aria-label=${t`Service`} placeholder=${t`Service`} ...${input('service')} />
		<button>${t`Search`}</button></form>`;
}
