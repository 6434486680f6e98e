/** The requests that the differential test sends to each server. */

import { join } from 'node:path'
import type { Json } from './wire.ts'

export type Step = readonly [method: string, params?: Json]

const call = (name: string, args: Json = {}, _meta?: Json): Step => [
  'tools/call',
  { name, arguments: args, ...(_meta && { _meta }) }
]
const read = (uri: string): Step => ['resources/read', { uri }]
const prompt = (name: string, args?: Json): Step => ['prompts/get', { name, arguments: args }]
const complete = (ref: Json, name: string, value: string, known?: Json): Step => [
  'completion/complete',
  { ref, argument: { name, value }, ...(known && { context: { arguments: known } }) }
]
const LISTS: Step[] = [['tools/list'], ['resources/list'], ['resources/templates/list'], ['prompts/list']]

/** The client's answers to the server's requests. */
export const ANSWERS: Json = {
  'elicitation/create': { action: 'accept', content: { name: 'Ada', guests: 3 } },
  'sampling/createMessage': {
    role: 'assistant',
    model: 'm',
    stopReason: 'endTurn',
    content: { type: 'text', text: 'Hi' }
  },
  'roots/list': { roots: [{ uri: 'file:///projects/one', name: 'One' }] }
}

/** Leaves the same files each time. `folder` holds the file `logo.png`. */
export function filesystem(folder: string): Step[] {
  const path = join(folder, 'note.txt')
  return [
    ['tools/list'],
    call('list_allowed_directories'),
    call('write_file', { path, content: 'one 😀\ntwo \u2028\nhalf \ud83d' }),
    call('edit_file', { path, edits: [{ oldText: 'two', newText: 'three' }] }),
    call('edit_file', { path, edits: [{ oldText: 'one', newText: '\ud83d' }], dryRun: true }),
    call('read_text_file', { path, head: 2 }),
    call('read_multiple_files', { paths: [path, join(folder, 'missing')] }),
    call('read_media_file', { path: join(folder, 'logo.png') }),
    call('read_media_file', { path }),
    call('directory_tree', { path: folder }),
    call('search_files', { path: folder, pattern: '*.txt' }),
    call('read_text_file', { path: join(folder, 'missing') }),
    call('read_text_file', { path: 7 })
  ]
}

/** Never add `gzip-file-as-resource`, which uses the internet, or `get-env`, which prints the environment. */
export const EVERYTHING: Step[] = [
  ...LISTS,
  call('echo', { message: 'half \ud83d' }),
  call('get-sum', { a: 0.1, b: 1e21 }),
  call('get-sum', { a: 'one' }),
  call('get-tiny-image'),
  call('get-annotated-message', { messageType: 'error', includeImage: true }),
  call('get-structured-content', { location: 'Chicago' }),
  call('get-resource-links', { count: 3 }),
  call('trigger-long-running-operation', { duration: 0.03, steps: 3 }, { progressToken: 'long' }),
  call('trigger-sampling-request', { prompt: 'Hello' }),
  call('trigger-elicitation-request'),
  read('demo://resource/static/document/architecture.md'),
  read('demo://resource/missing'),
  prompt('simple-prompt'),
  prompt('args-prompt', { city: 'Oslo' }),
  prompt('args-prompt', {}),
  prompt('no-such-prompt'),
  complete({ type: 'ref/prompt', name: 'completable-prompt' }, 'name', '', { department: 'Sales' }),
  complete({ type: 'ref/resource', uri: 'demo://resource/dynamic/text/{resourceId}' }, 'resourceId', '1')
]

export const PYTHON: Step[] = [
  ...LISTS,
  call('meeting'),
  call('mirror', { tree: { label: 'a', children: [{ label: 'b' }, { label: 'c', children: [{ label: 'd' }] }] } }),
  call('successor', { n: 2n ** 64n }),
  call('powers'),
  call('media'),
  call('nothing'),
  call('link'),
  call('divide', { a: 1, b: 0 }),
  call('divide', { a: 'one' }),
  call('work', {}, { progressToken: 7 }),
  call('book'),
  call('summarize', { text: 'A long story' }),
  call('roots'),
  call('tenant', {}, { 'example.com/tenant': { id: 2n ** 60n + 1n, $date: null } }),
  read('notes://readme'),
  read('notes://logo'),
  read('notes://users/ada'),
  read('notes://missing'),
  prompt('review', { code: 'pass' }),
  prompt('review'),
  complete({ type: 'ref/prompt', name: 'review' }, 'language', 'a', { code: 'pass' }),
  complete({ type: 'ref/resource', uri: 'notes://users/{name}' }, 'name', 'a'),
  complete({ type: 'ref/prompt', name: 'review' }, 'language', '!')
]
