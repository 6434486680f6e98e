import { MeshError } from '../../errors.ts'

/** Converts an error of `JSON.parse` to `ERR_MALFORMED` with the line and column. It never quotes the text. */
export function invalidJson(text: string, cause: Error): MeshError {
  if (cause.name === 'RangeError') return new MeshError('ERR_MALFORMED', 'the JSON is nested too deeply', { cause })
  const [, problem, reported] = /^(.*?)(?: in JSON)? at position (\d+)(?: \(.*\d\))?$/.exec(cause.message) ?? []
  const position = reported === undefined ? missingValue(text) : Number(reported)
  let line = 1
  let lineStart = 0
  for (let at = text.indexOf('\n'); at !== -1 && at < position; at = text.indexOf('\n', at + 1)) {
    line++
    lineStart = at + 1
  }
  const column = position - lineStart + 1
  const message = `the text is not valid JSON at line ${line}, column ${column}: ${problem ?? 'Expected a value'}`
  return new MeshError('ERR_MALFORMED', message, { cause, details: { line, column } })
}

const SCALAR = /true|false|null|[-\d][-+.\deE]*/y

/** V8 reports no position where it expected a value. This finds that place, given that all before it is valid. */
function missingValue(text: string): number {
  let previous = ','
  for (let at = 0; at < text.length; at++) {
    const character = text[at]!
    if (' \t\r\n'.includes(character)) continue
    if (',:]}'.includes(character)) {
      if (',:['.includes(previous) && previous + character !== '[]') return at
    } else if (!'[{'.includes(character)) {
      const end = scalarEnd(text, at)
      if (end === at) return at
      at = end - 1
    }
    previous = character
  }
  return text.length
}

function scalarEnd(text: string, from: number): number {
  if (text[from] !== '"') {
    SCALAR.lastIndex = from
    return SCALAR.test(text) ? SCALAR.lastIndex : from
  }
  let at = from + 1
  while (at < text.length && text[at] !== '"') at += text[at] === '\\' ? 2 : 1
  return at + 1
}
