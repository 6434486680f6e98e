/** Valid MCP messages with random extra fields in every object. */

import fc, { type Arbitrary } from 'fast-check'
import type { Script } from './scripted-server.ts'
import type { Json } from './wire.ts'

export interface Case extends Script {
  readonly method: string
  readonly params: Json
  /** The client's answer to the server's request. */
  readonly answer: Json | undefined
}

const ODD_KEYS = ['__proto__', 'constructor', 'toJSON', '$date', '$bigint', '$$set', '$undefined', '', '0', '\ud83d']
const ODD_VALUES = [
  null,
  '',
  '\ud83d',
  'a\udc00b',
  '\u0000\u2028\n',
  '😀',
  2n ** 53n + 1n,
  -(10n ** 30n) - 1n,
  1e300,
  0.1
]

const key = fc.oneof(fc.constantFrom(...ODD_KEYS), fc.stringMatching(/^x[a-z]{1,4}$/))
const text = fc.oneof(fc.constantFrom(...ODD_VALUES.filter((value) => typeof value === 'string')), fc.string())
const objectOf = (values: Arbitrary<unknown>): Arbitrary<Json> =>
  fc.array(fc.tuple(key, values), { maxLength: 3 }).map(Object.fromEntries)
const { value } = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 2 },
    fc.oneof(fc.constantFrom<unknown>(...ODD_VALUES), fc.boolean(), fc.integer()),
    fc.array(tie('value'), { maxLength: 2 }),
    objectOf(tie('value'))
  )
}))
const extras = objectOf(value)

/** An object with the given fields, which are constants or arbitraries, and extra ones. */
function open(fields: Json): Arbitrary<Json> {
  const model = Object.entries(fields).map(([name, field]) => [
    name,
    field instanceof fc.Arbitrary ? field : fc.constant(field)
  ])
  return fc.tuple(extras, fc.record<Json>(Object.fromEntries(model))).map(([extra, known]) => ({ ...extra, ...known }))
}
const withMeta = (fields: Json) => open({ ...fields, _meta: open({ 'example.com/key': value }) })
const some = (item: Arbitrary<Json>) => fc.array(item, { minLength: 1, maxLength: 2 })

const URI = 'scripted://item/0'
const annotations = open({ priority: 0.5 })
const contents = fc.oneof(withMeta({ uri: URI, text }), withMeta({ uri: URI, blob: 'AAE=' }))
const textBlock = withMeta({ type: 'text', text, annotations })
const block = fc.oneof(
  textBlock,
  withMeta({ type: fc.constantFrom('image', 'audio'), data: 'AAE=', mimeType: 'x/y' }),
  withMeta({ type: 'resource', resource: contents }),
  withMeta({ type: 'resource_link', uri: URI, name: text })
)

const requestMeta = open({ progressToken: fc.constantFrom<unknown>('token', 0), 'example.com/key': value })
const METHODS: Record<string, { params: Json; result: Json }> = {
  'tools/call': {
    params: { name: 'item0', arguments: extras },
    result: { content: some(block), structuredContent: extras, isError: fc.boolean() }
  },
  'prompts/get': {
    params: { name: 'item0', arguments: objectOf(text) },
    result: { messages: some(open({ role: 'user', content: block })) }
  },
  'resources/read': { params: { uri: URI }, result: { contents: some(contents) } },
  'completion/complete': {
    params: { ref: open({ type: 'ref/prompt', name: 'item0' }), argument: open({ name: 'a', value: text }) },
    result: { completion: open({ values: fc.array(text, { maxLength: 2 }) }) }
  }
}

const question = (method: string, params: Json, result: Json) =>
  fc.record({ request: withMeta(params).map((given) => ({ method, params: given })), result: withMeta(result) })
const questions = fc.oneof(
  question(
    'elicitation/create',
    {
      message: text,
      requestedSchema: open({ type: 'object', properties: open({ type: 'string' }).map((a) => ({ a })) })
    },
    { action: 'accept', content: text.map((a) => ({ a })) }
  ),
  question(
    'sampling/createMessage',
    { messages: some(open({ role: 'user', content: textBlock })), maxTokens: 9, metadata: extras },
    { role: 'assistant', model: text, content: textBlock }
  ),
  question('roots/list', {}, { roots: some(withMeta({ uri: 'file:///root' })) })
)

const notification = (method: string, params: Json) => withMeta(params).map((given) => ({ method, params: given }))
const notifications = fc
  .tuple(
    notification('notifications/progress', { progress: 1, message: text }),
    notification('notifications/message', { level: 'error', data: value }),
    notification('notifications/progress', { progress: 2.5, total: 3 })
  )
  .chain((all) => fc.subarray(all))
const error = open({ code: fc.constantFrom(-32603, -32602, -32000, 0, 4711), message: text, data: value })

/** Only the 2025 revision lets a client answer a server's request with an error. */
export function cases(answersMayFail: boolean): Arbitrary<Case> {
  const byMethod = Object.entries(METHODS).map(([method, { params, result }]) =>
    fc
      .record({
        params: open({ ...params, _meta: requestMeta }),
        asked:
          method === 'completion/complete' ? fc.constant(undefined) : fc.option(questions, { nil: undefined, freq: 2 }),
        refusal: answersMayFail ? fc.option(error, { freq: 2 }) : fc.constant(null),
        notifications,
        result: withMeta(result),
        failure: fc.option(error, { freq: 2 })
      })
      .map(({ params, asked, refusal, notifications, result, failure }) => ({
        method,
        params,
        request: asked?.request,
        answer: asked && (refusal === null ? { result: asked.result } : { error: refusal }),
        notifications,
        response: failure === null ? { result } : { error: failure }
      }))
  )
  return fc.oneof(...byMethod)
}

const items = (itemOf: (n: number) => Json) => fc.tuple(...Array.from({ length: 10 }, (_, n) => withMeta(itemOf(n))))
const schema = open({ type: 'object', properties: open({ type: 'integer', default: value }).map((a) => ({ a })) })
const icons = some(open({ src: 'data:image/png;base64,AAE=' }))

/** The result of each list method. */
export const lists: Arbitrary<Json> = fc.record({
  'tools/list': fc.record({
    tools: items((n) => ({
      name: `item${n}`,
      ...(n % 2 === 0 && { description: text }),
      inputSchema: schema,
      annotations: open({ title: text }),
      icons
    }))
  }),
  'prompts/list': fc.record({ prompts: items((n) => ({ name: `item${n}`, arguments: some(open({ name: 'a' })) })) }),
  'resources/list': fc.record({ resources: items((n) => ({ uri: `scripted://item/${n}`, name: text, annotations })) }),
  'resources/templates/list': fc.record({
    resourceTemplates: items((n) => ({ uriTemplate: `scripted://${n}/{id}`, name: text, icons }))
  })
})
