/** The fuzz targets of the HTTP routes for jobs. Accepted input also goes through the gateway's conversions. */

import assert from 'node:assert/strict'
import { toPlainText } from '../../../protocols/envelope/json/json.ts'
import { parseChannelMessage } from '../../../protocols/http2/channel.ts'
import { type Command, parseCommands, readCommands as readRequest } from '../../../protocols/http2/commands.ts'
import { parseStepError, WORKER_CALLS } from '../../../protocols/http2/jobs.ts'
import { asksReplication, PARAMETERS, parseQuery, splitLimit } from '../../../protocols/http2/query.ts'
import { checkLevelOfPull } from '../../../protocols/http2/worker-level.ts'
import { decodeCall, encodeCall } from '../../../protocols/paged-groups/codec.ts'
import { AMOUNTS, LIMIT, TERMS } from '../../../protocols/replicated-jobs/limits.ts'
import {
  childOptionsOf,
  dataIn,
  describedError,
  membersOf,
  withLowerCaseHeaders
} from '../../../src/gateways/http2/workers/worker-values.ts'
import { checkSelector, checkSettings } from '../../../src/jobs/limits/declaration.ts'
import { termsOf, usedAmounts } from '../../../src/messaging/options/terms.ts'
import type { SendOptions } from '../../../src/messaging/types.ts'
import { notificationNames } from '../../../src/messaging/wait-options.ts'
import { editedTarget } from './edited.ts'
import { checkError, providerErrors } from './providers.ts'
import { type Target, target } from './target.ts'

const codes = ['ERR_MALFORMED', 'ERR_USAGE', 'ERR_CONFIG', 'ERR_INCOMPATIBLE'] as const

const json = (value: object): Uint8Array => Buffer.from(JSON.stringify(value))

const errors = providerErrors.map((error) => ({ name: 'Busy', message: 'a', ...error }))
const commands = [
  { op: 'step', call: 1, name: 'ask', retries: 2, timeout: 5, uses: { tokens: 5 }, undo: true, inputs: 'i' },
  { op: 'child', call: 2, after: 1, name: 'read', agent: 'reader', query: 'budget=usd:1', data_base64: 'AA==' },
  { op: 'wait', call: 3, names: ['approve'], ms: 5, timed: true },
  { op: 'sleep', call: 4, name: 'nap', until: 9 },
  { op: 'drop', call: 3 },
  { op: 'progress', data: { a: [1] } },
  { op: 'used', amounts: { tokens: 2.5 } },
  { op: 'working' },
  { op: 'expire' },
  { op: 'return', data: null },
  { op: 'throw', error: errors[0], causes: [1], final: true },
  { op: 'postpone', ms: 5 },
  { op: 'nak', ms: 5 },
  { op: 'term', reason: 'no' }
]
const requests = [
  { cursor: 'a.1.2.3', first: 1, commands: [], more: true, push: true, busy: true, leave: 'drain' },
  ...commands.map((command) => ({ first: 0, commands: [{ frame: '0', ...command }] }))
]

function readCommands(body: Uint8Array): void {
  parseCommands(body).commands.forEach(convert)
}

const schema = { type: 'object' }
const operations = [{ type: 'ask', stream: true, description: 'Asks.', input: schema, output: schema }]
const subscriptions = [{ pattern: 'a.*', queue: 'q', durable: true }]
const channelMessages = [
  [{ op: 'hello', worker: 'w', concurrency: 2, lease: 5, maxDuration: 5, idempotent: true, operations, subscriptions }],
  [{ op: 'pull', until: 3 }, { op: 'attach', job: -1, id: 'a' }, { op: 'detach', job: 1 }, { op: 'leave' }],
  [{ op: 'part', job: 1, index: 0, data_base64: 'AA==' }],
  requests.slice(0, 3).map((request) => ({ op: 'commands', job: 1, request }))
]

function readChannel(message: Uint8Array): void {
  for (const item of parseChannelMessage(message)) {
    if (item.op === 'commands') readRequest(item.request).commands.forEach(convert)
    if (item.op === 'part') dataIn(item)
  }
}

function convert(command: Command): void {
  const { op } = command
  if (op === 'child' || op === 'progress' || op === 'return') dataIn(command)
  if (op === 'child') checkTerms(childOptionsOf(parseQuery(`?${command.query ?? ''}`, PARAMETERS.child)))
  if (op === 'step') checkAmounts(command.uses)
  if (op === 'used') checkAmounts(command.amounts)
  if (op === 'wait') notificationNames(command.names)
  if (op === 'throw' && command.error) checkError(describedError(command.error, command.causes ?? []))
}

/** The gateway stores every error that it accepts, and sends it to the worker of a later attempt. */
function readError(body: Uint8Array): void {
  const members = parseStepError(body)
  for (const error of [members, withLowerCaseHeaders(members), describedError({ ...members }, [])])
    toPlainText(membersOf(checkError(error)))
}

function checkAmounts(amounts: Record<string, number> = {}): void {
  assert.ok(AMOUNTS.decode(usedAmounts(amounts)))
}

/** The voters must be able to read the terms that the gateway accepts. */
function checkTerms(options: object): void {
  assert.ok(TERMS.decode(termsOf(options as SendOptions, true) ?? {}))
}

function checkLimit(query: object): void {
  const [selector, settings] = splitLimit(query)
  assert.ok(LIMIT.decode({ ...checkSelector(selector), settings: checkSettings(selector, settings), owner: '' }))
}

/** The path of an input is the name of a table of parameters. */
function readQuery(input: Uint8Array): void {
  const path = Buffer.from(input).toString()
  const [route, parameters = {}] = Object.entries(PARAMETERS).find(([name]) => path.startsWith(`${name}?`)) ?? []
  asksReplication(path)
  if (route === 'jobs') checkLevelOfPull(path)
  const query = parseQuery(path, parameters)
  if (route === 'submit') checkTerms(query)
  if (route === 'child') checkTerms(childOptionsOf(query))
  if (route === 'limit') checkLimit(query)
}

const queries = [
  'submit?tenant=acme&budget=tokens:2e6&budget=usd=0.5&key=k&onKey=replace&maxDelay=5&retryFor=0',
  'child?name=read&agent=reader&at=2030-01-31T09:00:00Z&tenant=acme',
  'limit?agent=a&type=t&tenant=acme&concurrency=2&rate=5&per=1000&weight=0.5',
  'limit?resource=tokens&tenant=*&rate=400_000.5',
  'step?name=ask&errors=true&uses=tokens:4000',
  'store?name=ask&failed=1&used=model:a:12',
  'wait?name=w&for=approve&for=reject&timeout=5',
  'sleep?name=nap&ms=5',
  'jobs?type=a&commands=true&lease=5&level=1&release=0.6.0',
  'messages?durable=replicated'
]

export const httpJobs: readonly Target[] = [
  target({ name: 'HTTP job commands', read: readCommands, inputs: requests.map(json), codes }),
  editedTarget({
    name: 'HTTP job commands, edited',
    read: (body) => readCommands(json(body)),
    samples: requests,
    codes
  }),
  target({ name: 'worker channel', read: readChannel, inputs: channelMessages.map(json), codes }),
  editedTarget({
    name: 'worker channel, edited',
    read: (items) => readChannel(json(items)),
    samples: channelMessages,
    codes
  }),
  target({ name: 'HTTP step error', read: readError, inputs: errors.map(json) }),
  editedTarget({ name: 'HTTP step error, edited', read: (body) => readError(json(body)), samples: errors }),
  target({ name: 'HTTP job query', read: readQuery, inputs: queries.map((query) => Buffer.from(query)), codes }),
  target({
    name: 'HTTP worker call',
    read: (input) => decodeCall(WORKER_CALLS, input),
    inputs: [
      encodeCall({
        op: 'update',
        path: '/',
        contentType: 'a/b',
        dataForm: 'tagged',
        wait: 5,
        canTake: true,
        follows: true,
        hold: 'h'
      }),
      encodeCall({ op: 'release', hold: 'h' })
    ]
  })
]
