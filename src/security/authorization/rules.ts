/** Reads and validates access rules from YAML or JSON. */

import { createRequire } from 'node:module'
import type { PeerId } from '@libp2p/interface'
import * as v from 'valibot'
import type * as Yaml from 'yaml'
import { MeshError } from '../../../protocols/errors.ts'
import { keyOf, rejectedValueSuffix } from '../../base/config-schema.ts'
import { readFailure } from '../../system/text-file.ts'
import { openWatched, type WatchedFile } from '../../system/watched-file.ts'
import { rules } from './config.ts'
import type { Rule } from './core/types.ts'

/** Enough for tens of thousands of rules. */
const MAX_FILE_LENGTH = 2 ** 22

/** Rejects with `ERR_CONFIG` if the file is unreadable. */
export function openRules(path: string): Promise<WatchedFile> {
  return openWatched(path).catch((error) => Promise.reject(unreadable(path, error)))
}

function unreadable(path: string, cause: unknown): MeshError {
  const details = { key: 'authority' }
  return new MeshError('ERR_CONFIG', `authority: ${path} cannot be read (${readFailure(cause)})`, { cause, details })
}

/**
 * Accepts a list, or an object with a `rules` list. An empty file is an error, so that truncating it during a write
 * does not allow everything. Throws `ERR_CONFIG` naming the file, line and key.
 */
export function rulesIn(text: string, file: string): readonly Rule[] {
  // Loaded here, because most nodes have no rules file.
  const require = createRequire(import.meta.url)
  const { LineCounter, parseDocument }: typeof Yaml = require('yaml')
  const lines = new LineCounter()
  const refuse = (what: string, at?: number): MeshError => {
    const line = at === undefined ? '' : `, line ${lines.linePos(at).line}`
    return new MeshError('ERR_CONFIG', `${file}${line}: ${what}`, { details: { key: 'authority' } })
  }
  if (text.length > MAX_FILE_LENGTH) throw refuse(`longer than ${MAX_FILE_LENGTH} characters`)
  const document = parseDocument(text, { lineCounter: lines })
  const [error] = document.errors
  if (error !== undefined) throw refuse(error.message.split('\n')[0]!.replace(/ at line \d+.*$/, ''), error.pos[0])
  const given: unknown = document.toJS()
  const prefix = typeof given === 'object' && given !== null && 'rules' in given ? ['rules'] : []
  const result = v.safeParse(rules, prefix.length === 0 ? given : (given as { rules: unknown }).rules)
  if (result.success) return result.output
  const [issue] = result.issues
  const path = [...prefix, ...(issue.path ?? []).map(({ key }) => key)]
  // For a missing key, report the line of its parent.
  const node = document.getIn(path, true) ?? document.getIn(path.slice(0, -1), true)
  const problem = issue.expected === 'never' ? 'is not a valid rule key' : issue.message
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
