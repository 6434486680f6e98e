/** Tests whether a topic pattern matches a topic or covers or intersects another pattern. */

/** Whether a valid pattern matches a valid topic. To match many patterns, use `PatternTrie`. */
export function matches(pattern: string, topic: string): boolean {
  if (pattern === '>' || pattern === topic) return true
  return covers(pattern, topic)
}

/**
 * Whether `wide` matches every topic that `narrow` matches. Both must be valid patterns or topics. It avoids `split`,
 * because authorization calls it for every rule.
 */
export function covers(wide: string, narrow: string): boolean {
  let [at, from] = [0, 0]
  while (from <= narrow.length) {
    const [end, to] = [endOf(wide, at), endOf(narrow, from)]
    if (isToken('>', wide, at, end)) return true
    const isOne = isToken('*', wide, at, end) && !isToken('>', narrow, from, to)
    const isSame = end - at === to - from && narrow.startsWith(wide.slice(at, end), from)
    if (!isOne && !isSame) return false
    if (end === wide.length) return to === narrow.length
    at = end + 1
    from = to + 1
  }
  return false
}

/** Whether some topic matches both patterns. */
export function intersects(first: string, second: string): boolean {
  const [one, other] = [first.split('.'), second.split('.')]
  for (let i = 0; i < one.length && i < other.length; i++) {
    if (one[i] === '>' || other[i] === '>') return true
    if (one[i] !== other[i] && one[i] !== '*' && other[i] !== '*') return false
  }
  return one.length === other.length
}

function endOf(text: string, from: number): number {
  const dot = text.indexOf('.', from)
  return dot < 0 ? text.length : dot
}

function isToken(token: '*' | '>', text: string, from: number, to: number): boolean {
  return to - from === 1 && text[from] === token
}
