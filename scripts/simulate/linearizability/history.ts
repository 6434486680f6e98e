/** One line of a history: an operation on one key, as its client observed it. */
export interface Operation {
  readonly client: string | number
  readonly op: 'read' | 'write' | 'cas'
  readonly key: string
  /** The written value, or `[expected, new]` for a compare-and-set. Null means absent, which is the initial state. */
  readonly value?: unknown
  /** Start time on a monotonic clock that all clients share, in any unit. */
  readonly start: number
  /**
   * Null if the outcome is unknown, as after a timeout or crash. The operation may then take effect at any time after
   * `start`, or never. Omit operations that certainly had no effect.
   */
  readonly end: number | null
  /** The value read, or whether a compare-and-set succeeded. Unused for writes. */
  readonly result?: unknown
}

/** Parses JSON lines, skipping empty ones. Throws a `SyntaxError` that names the line. */
export function parseHistory(text: string): Operation[] {
  const history: Operation[] = []
  for (const [i, line] of text.split('\n').entries()) {
    if (line.trim() === '') continue
    const operation = parsed(line)
    const fault = faultOf(operation)
    if (fault !== undefined) throw new SyntaxError(`line ${i + 1}: ${fault}`)
    history.push({ ...(operation as Operation), end: (operation as Operation).end ?? null })
  }
  return history
}

function parsed(line: string): unknown {
  try {
    return JSON.parse(line)
  } catch {
    return undefined
  }
}

function faultOf(candidate: unknown): string | undefined {
  if (typeof candidate !== 'object' || candidate === null) return 'not a JSON object'
  const { op, key, value, start, end, result } = candidate as Record<string, unknown>
  if (op !== 'read' && op !== 'write' && op !== 'cas') return '`op` must be read, write or cas'
  if (typeof key !== 'string') return '`key` must be a string'
  if (typeof start !== 'number') return '`start` must be a number'
  if (end !== undefined && end !== null && !(typeof end === 'number' && end >= start))
    return '`end` must be null or a number not below `start`'
  if (op === 'cas' && !(Array.isArray(value) && value.length === 2)) return '`value` of a cas must be [expected, new]'
  if (op === 'cas' && typeof end === 'number' && typeof result !== 'boolean')
    return '`result` of a cas must be a boolean'
  return undefined
}
