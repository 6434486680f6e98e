/**
 * Works around a V8 bug (seen in Node 24.21) in parsing JSON keys that contain escapes. V8 can confuse such a key with
 * one from an earlier object: it compares the raw text, `\n`, with the earlier key, `\`, over the unescaped length.
 * These keys are therefore replaced with placeholders during parsing, and parsed separately as plain strings.
 */

/** The position of a key in the text, including its quotation marks. */
interface Name {
  readonly from: number
  readonly to: number
}

/** Parses valid JSON, given the positions of its escaped keys. */
export function parseEscapedNames(
  text: string,
  names: readonly Name[],
  parse: (text: string) => unknown = JSON.parse
): unknown {
  const mark = unusedMark(text)
  const originals: string[] = []
  let shown = ''
  let at = 0
  for (const { from, to } of names) {
    shown += `${text.slice(at, from)}"${mark}${originals.length}"`
    originals.push(JSON.parse(text.slice(from, to)))
    at = to
  }
  return renamed(parse(shown + text.slice(at)), mark, originals)
}

/** Returns a placeholder prefix that needs no escaping. It is random, so that no text can be made to contain it. */
export function unusedMark(text: string): string {
  const mark = `@${Math.random().toString(36).slice(2)}@`
  return text.includes(mark) ? unusedMark(text) : mark
}

/** Finds the escaped keys in valid JSON, in order and in linear time. */
export function escapedNames(text: string): Name[] {
  const found: Name[] = []
  if (!text.includes('\\')) return found
  for (let from = text.indexOf('"'); from !== -1; ) {
    const { to, escaped } = endOfString(text, from)
    if (escaped && isName(text, to)) found.push({ from, to })
    from = text.indexOf('"', to)
  }
  return found
}

/** Scans the string whose opening quotation mark is at `from`. */
export function endOfString(text: string, from: number): { to: number; escaped: boolean } {
  let escaped = false
  let at = from + 1
  for (; text.charCodeAt(at) !== 0x22; at++) {
    if (text.charCodeAt(at) !== 0x5c) continue
    escaped = true
    at++
  }
  return { to: at + 1, escaped }
}

/** Whether the next character other than white space is a colon. */
function isName(text: string, at: number): boolean {
  let code = text.charCodeAt(at)
  while (code === 0x20 || code === 0x09 || code === 0x0a || code === 0x0d) code = text.charCodeAt(++at)
  return code === 0x3a
}

/** Restores the original keys. It is iterative because JSON can nest deeper than the call stack. */
function renamed(value: unknown, mark: string, originals: readonly string[]): unknown {
  const root = { value }
  const open: object[] = [root]
  for (let owner = open.pop(); owner !== undefined; owner = open.pop()) {
    for (const [name, part] of Array.isArray(owner) ? owner.entries() : Object.entries(owner)) {
      if (typeof part !== 'object' || part === null) continue
      const whole = Array.isArray(part) ? part : withNames(part, mark, originals)
      if (whole !== part) Object.defineProperty(owner, name, { value: whole })
      open.push(whole)
    }
  }
  return root.value
}

/** Returns the same object if it has no placeholders. A duplicate key keeps the first position and the last value. */
function withNames(part: object, mark: string, originals: readonly string[]): object {
  const entries = Object.entries(part)
  if (!entries.some(([name]) => name.startsWith(mark))) return part
  return Object.fromEntries(
    entries.map(([name, value]) => [name.startsWith(mark) ? originals[Number(name.slice(mark.length))]! : name, value])
  )
}
