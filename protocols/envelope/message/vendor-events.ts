/** Repairs the departures from CloudEvents 1.0 that cloud vendors' events contain. Valid events are left unchanged. */

import { isUriReference } from './syntax.ts'

const MIXED_CASE = /^[a-z0-9]*[A-Z][A-Za-z0-9]*$/
const LOCAL_TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?$/
const NOT_IN_URI = /[^\x21-\x7e]+|[{}|^"<>\\`[\]]|%(?![0-9a-f]{2})/gi
const TYPE_URL = /^type\.googleapis\.com\//
const OPTIONAL = ['subject', 'dataschema', 'datacontenttype']

/** Changes `attributes` in place. Anything ambiguous is left for validation to reject. */
export function repairVendorEvent(attributes: Map<string, unknown>): void {
  // Google's audit events have extensions such as methodName.
  for (const [name, value] of attributes) {
    if (!MIXED_CASE.test(name) || (attributes.get(name.toLowerCase()) ?? value) !== value) continue
    attributes.delete(name)
    attributes.set(name.toLowerCase(), value)
  }
  for (const name of OPTIONAL) if (attributes.get(name) === '') attributes.delete(name)
  // Azure writes a data version, which may be empty, as a fragment.
  const schema = attributes.get('dataschema')
  if (typeof schema === 'string' && schema.startsWith('#')) {
    attributes.delete('dataschema')
    if (schema !== '#' && !attributes.has('dataversion')) attributes.set('dataversion', schema.slice(1))
  }
  // Google names a Protocol Buffers type by a URL whose scheme, https, is implied.
  if (typeof schema === 'string' && TYPE_URL.test(schema)) attributes.set('dataschema', `https://${schema}`)
  // Serialisers of typed languages write the unused member as null.
  if (attributes.get('data') === null && typeof attributes.get('data_base64') === 'string') attributes.delete('data')
  const time = attributes.get('time')
  if (typeof time === 'string' && LOCAL_TIME.test(time)) attributes.set('time', `${time}Z`)
  // Resource paths contain the names that users chose, without escapes.
  const source = attributes.get('source')
  if (typeof source === 'string' && source.startsWith('/') && !isUriReference(source)) {
    const [path, ...fragment] = source.toWellFormed().replace(NOT_IN_URI, encodeURIComponent).split('#')
    attributes.set('source', fragment.length === 0 ? path : `${path}#${fragment.join('%23')}`)
  }
}
