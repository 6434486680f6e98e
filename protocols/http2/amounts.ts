/** Parses amounts of resources that were written as text, in query parameters and flags. */

import { MeshError } from '../errors.ts'
import { MAX_AMOUNT, MAX_RESOURCE_BYTES, MAX_RESOURCES } from '../replicated-jobs/constants.ts'

/** Returns undefined unless the text is a finite number without a sign, such as `0.5`, `400_000` or `2e6`. */
export function decimalOf(text: string): number | undefined {
  const value = Number(text.replaceAll('_', ''))
  return /^\d+(?:_\d+)*(?:\.\d+)?(?:e[-+]?\d+)?$/i.test(text) && Number.isFinite(value) ? value : undefined
}

/**
 * Each text is `resource:amount` or `resource=amount`. The last sign separates them, so a name may contain them.
 * `subject` starts the message of `ERR_USAGE`.
 */
export function parseAmounts(texts: readonly string[], subject: string): Record<string, number> {
  const invalid = (problem: string): MeshError => new MeshError('ERR_USAGE', `${subject} ${problem}.`)
  const amounts = new Map<string, number>()
  if (texts.length > MAX_RESOURCES) throw invalid(`may name at most ${MAX_RESOURCES} resources`)
  for (const text of texts) {
    const at = Math.max(text.lastIndexOf(':'), text.lastIndexOf('='))
    const [resource, amount] = [text.slice(0, at), decimalOf(text.slice(at + 1))]
    // A list in one value would otherwise name a resource that no step uses, and so limit nothing.
    if (at < 1 || amount === undefined || /[:=][\d._]+,/.test(resource))
      throw invalid('must be one resource and its amount, such as tokens:4000. Repeat it for several resources')
    if (amount > MAX_AMOUNT) throw invalid(`must have an amount of at most ${MAX_AMOUNT}`)
    if (Buffer.byteLength(resource) > MAX_RESOURCE_BYTES)
      throw invalid(`must name a resource in at most ${MAX_RESOURCE_BYTES} bytes`)
    if (amounts.has(resource)) throw invalid(`names ${JSON.stringify(resource)} twice`)
    amounts.set(resource, amount)
  }
  return Object.fromEntries(amounts)
}
