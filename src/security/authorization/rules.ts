import type { PeerId } from '@libp2p/interface'
import * as v from 'valibot'
import { LineCounter, parseDocument } from 'yaml'
import { MeshError } from '../../../protocols/errors.ts'
import { keyOf, rejectedValueSuffix } from '../../base/config-issues.ts'
import { openWatched, type WatchedFile } from '../../system/watched-file.ts'
import { rules } from './config.ts'
import type { Rule } from './core/types.ts'

/** Characters of a file of rules. A guess: tens of thousands of them. */
const MAX = 2 ** 22

/** The file at `path`. `ERR_CONFIG`: it cannot be read. */
export function openRules(path: string): Promise<WatchedFile> {
  return openWatched(path).catch((error) => Promise.reject(unreadable(path, error)))
}

function unreadable(path: string, cause: NodeJS.ErrnoException): MeshError {
  const details = { key: 'authority' }
  return new MeshError('ERR_CONFIG', `authority: ${path} cannot be read (${cause.code})`, { cause, details })
}

/**
 * The rules that a text of YAML, or JSON, has: a list, or `rules` with the list. A text without any is none: a file that is being
 * written must not open the node. `ERR_CONFIG` naming the file, the line and the key.
 */
export function rulesIn(text: string, file: string): readonly Rule[] {
  const lines = new LineCounter()
  const refuse = (what: string, at?: number): MeshError => {
    const line = at === undefined ? '' : `, line ${lines.linePos(at).line}`
    return new MeshError('ERR_CONFIG', `${file}${line}: ${what}`, { details: { key: 'authority' } })
  }
  if (text.length > MAX) throw refuse(`longer than ${MAX} characters`)
  const document = parseDocument(text, { lineCounter: lines })
  const [error] = document.errors
  if (error !== undefined) throw refuse(error.message.split('\n')[0]!.replace(/ at line \d+.*$/, ''), error.pos[0])
  const given: unknown = document.toJS()
  const prefix = typeof given === 'object' && given !== null && 'rules' in given ? ['rules'] : []
  const result = v.safeParse(rules, prefix.length === 0 ? given : (given as { rules: unknown }).rules)
  if (result.success) return result.output
  const [issue] = result.issues
  const path = [...prefix, ...(issue.path ?? []).map(({ key }) => key)]
  // What is missing has no place: that it is missing from has.
  const node = document.getIn(path, true) ?? document.getIn(path.slice(0, -1), true)
  const problem = issue.expected === 'never' ? 'is no key of a rule' : issue.message
  throw refuse(
    `${keyOf(issue)} ${problem}${rejectedValueSuffix(issue.input)}`.trim(),
    (node as { range?: number[] } | undefined)?.range?.[0]
  )
}

export function checkRules(given: unknown): readonly Rule[] {
  const result = v.safeParse(rules, given)
  if (result.success) return result.output
  const [issue] = result.issues
  const key = `rules${keyOf(issue)}`
  throw new MeshError('ERR_CONFIG', `${key} ${issue.message}${rejectedValueSuffix(issue.input)}`, { details: { key } })
}

/** An access rule whose `from` and `to` may also be `PeerId` objects. */
export type RuleOptions = Omit<Rule, 'from' | 'to'> & { from: string | PeerId; to: string | PeerId }
