/** Splits a list of addresses or IDs at commas and white space, and drops empty items. */
export function splitList(text: string): string[] {
  return text.match(/[^\s,]+/g) ?? []
}

/** Splits each string of a list. A blank one is kept for validation to reject, because a variable may have been unset. */
export function splitEntries<Entry>(entries: readonly Entry[]): (Entry | string)[] {
  return entries.flatMap((entry): (Entry | string)[] => {
    const items = typeof entry === 'string' ? splitList(entry) : []
    return items.length > 0 ? items : [entry]
  })
}

/** Removes the separators at both ends. */
export function trimList(text: string): string {
  return text.replace(/^[\s,]+|[\s,]+$/g, '')
}
