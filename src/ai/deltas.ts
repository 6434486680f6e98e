/** Stores a run of deltas as one part with their lengths, so that a replay has the same parts in little space. */

/** A provider's delta has its text in `delta`, and that of a result in `text`. */
interface Delta {
  readonly type: string
  readonly id?: string
  readonly providerMetadata?: unknown
  delta?: string
  text?: string
  lengths?: number[]
}

/** Adds the part to the list, or to its last part. It changes no part that it was given. */
export function appendPart<Part extends { readonly type: string }>(parts: Part[], part: Part): void {
  const [last, next] = [parts.at(-1) as Delta | undefined, part as Delta]
  if (!isPlainDelta(last) || !isPlainDelta(next) || last.type !== next.type || last.id !== next.id) {
    parts.push(part)
    return
  }
  const field = fieldOf(last)
  const joined = last.lengths === undefined ? { ...last, lengths: [last[field]!.length] } : last
  joined[field] += next[field]!
  joined.lengths!.push(next[field]!.length)
  parts[parts.length - 1] = joined as Delta as Part
}

/** Reverses `appendPart`. */
export function splitParts<Part extends { readonly type: string }>(parts: readonly Part[]): Part[] {
  return parts.flatMap((part) => {
    if ((part as Delta).lengths === undefined) return part
    const { lengths, ...delta } = part as Delta
    const field = fieldOf(delta)
    let end = 0
    return lengths!.map((length) => {
      const one: Delta = { ...delta }
      one[field] = delta[field]!.slice(end, (end += length))
      return one as Part
    })
  })
}

function isPlainDelta(part: Delta | undefined): part is Delta {
  return part?.type.endsWith('-delta') === true && part.providerMetadata === undefined
}

function fieldOf(part: Delta): 'delta' | 'text' {
  return 'delta' in part ? 'delta' : 'text'
}
