import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { createOpenAI } from '@ai-sdk/openai'
import Anthropic from '@anthropic-ai/sdk'
import { generateText, NoOutputGeneratedError, RetryError, streamText } from 'ai'
import OpenAI from 'openai'
import { authority, LOOPBACK } from '../../kit/certificates.ts'
import { freePort } from '../../kit/free-port.ts'
import { needs } from '../../kit/programs.ts'
import {
  type Answer,
  assertNotTransient,
  assertTransient,
  errorOf,
  json,
  mockProvider,
  NOW,
  openStream,
  rejectionOf,
  stream
} from './kit.ts'

interface CallOptions {
  readonly maxRetries?: number
  readonly timeout?: number
  readonly signal?: AbortSignal
}

const PROMPT = { model: 'm', max_tokens: 1, messages: [{ role: 'user' as const, content: 'hi' }] }

const openai = (baseURL: string) => new OpenAI({ baseURL, apiKey: 'test', maxRetries: 0, logLevel: 'off' })
const anthropic = (baseURL: string) => new Anthropic({ baseURL, apiKey: 'test', maxRetries: 0, logLevel: 'off' })
const aiModels = (baseURL: string) => createOpenAI({ baseURL, apiKey: 'test' })

const CALLS = {
  openai: (url: string, options?: CallOptions) => openai(url).chat.completions.create(PROMPT, options),
  anthropic: (url: string, options?: CallOptions) => anthropic(url).messages.create(PROMPT, options),
  ai: (url: string, { signal, ...options }: CallOptions = {}) =>
    generateText({
      model: aiModels(url).chat('m'),
      prompt: 'hi',
      maxRetries: 0,
      ...options,
      ...(signal && { abortSignal: signal })
    }),
  async fetch(url: string, { timeout, signal }: CallOptions = {}) {
    const response = await fetch(url, { signal: timeout ? AbortSignal.timeout(timeout) : (signal ?? null) })
    if (!response.ok) throw new Error('The request failed.', { cause: response })
    return response.json()
  }
}

const openaiError = (type: string, code: string | number | null = null, message = 'failed') => ({
  error: { message, type, param: null, code }
})
const anthropicError = (type: string, more: object = {}) => ({
  type: 'error',
  error: { type, message: 'failed', ...more }
})

const QUOTA = openaiError('insufficient_quota', 'insufficient_quota')
/** Keeps the clients' own retries short. */
const SOON = { 'retry-after-ms': '1' }

describe('the errors of real clients', () => {
  for (const [name, call] of Object.entries(CALLS)) {
    describe(name, () => {
      it('are transient for 408, 429 and 5xx except 501', async () => {
        for (const status of [408, 429, 500, 502, 503, 504, 529]) assertTransient(await errorOf(call, json(status)))
        for (const status of [400, 401, 402, 403, 404, 413, 422, 501])
          assertNotTransient(await errorOf(call, json(status)))
      })

      it('are transient for a 409 only if the client would retry it', async () => {
        const check = name === 'fetch' ? assertNotTransient : assertTransient
        check(await errorOf(call, json(409)))
      })

      it('are transient for the large error page of a proxy', async () => {
        const page: Answer = (response) => response.writeHead(502, { 'retry-after': '3' }).end('<p>'.repeat(40_000))
        assertTransient(await errorOf(call, page), 3_000)
      })

      it('follow the status if the type in the body sounds transient', async () => {
        for (const type of ['api_error', 'server_error'])
          for (const status of [400, 501]) assertNotTransient(await errorOf(call, json(status, openaiError(type))))
      })

      it('follow x-should-retry before the status', async () => {
        assertNotTransient(await errorOf(call, json(503, {}, { 'x-should-retry': 'false' })))
        assertTransient(await errorOf(call, json(409, {}, { 'x-should-retry': 'true' })))
        assertTransient(await errorOf(call, json(503, {}, { 'x-should-retry': 'perhaps' })))
      })

      it('carry the delay of retry-after-ms, or else of retry-after', async () => {
        const cases: [headers: Record<string, string>, ms: number | undefined][] = [
          [{ 'retry-after-ms': '250.5', 'retry-after': '9' }, 251],
          [{ 'retry-after-ms': 'soon', 'retry-after': '9' }, 9_000],
          [{ 'retry-after': '1.5' }, 1_500],
          [{ 'retry-after': '90' }, 90_000],
          [{ 'retry-after': '1e9' }, 86_400_000],
          [{ 'retry-after': new Date(NOW + 120_000).toUTCString() }, 120_000],
          [{ 'retry-after': '-5' }, undefined],
          [{ 'retry-after': 'soon' }, undefined]
        ]
        for (const [headers, ms] of cases) assertTransient(await errorOf(call, json(429, {}, headers)), ms)
        assertNotTransient(await errorOf(call, json(403, {}, { 'retry-after': '9' })))
      })

      it('are transient for a refused, reset or closed connection', async () => {
        assertTransient(await rejectionOf(call(`http://127.0.0.1:${await freePort()}`)))
        assertTransient(await errorOf(call, ({ socket }) => socket!.resetAndDestroy()))
        assertTransient(await errorOf(call, ({ socket }) => socket!.end()))
      })

      it('are transient for a body that is cut off', async () => {
        for (const headers of [{}, { 'content-length': 99 }, { 'content-length': 99, connection: 'close' }]) {
          const cut: Answer = (response) => {
            response.writeHead(200, { 'content-type': 'application/json', ...headers })
            response.write('{"id":', () => response.socket!.end())
          }
          assertTransient(await errorOf(call, cut))
        }
      })

      it("are transient for a timeout, but not for the user's abort", async () => {
        const neverAnswer = () => {}
        assertTransient(await errorOf((url) => call(url, { timeout: 10 }), neverAnswer))
        const user = new AbortController()
        const abort = () => user.abort()
        assertNotTransient(await errorOf((url) => call(url, { signal: user.signal }), abort))
      })

      it('are not transient for a 200 that is not JSON', async () => {
        const garbled: Answer = (response) => response.writeHead(200, { 'content-type': 'application/json' }).end('{')
        assertNotTransient(await errorOf(call, garbled))
      })

      it('are not transient for a wrong URL', async () => {
        await using provider = await mockProvider((response) => response.writeHead(307, { location: '/' }).end())
        for (const scheme of ['http:', 'https:', 'htp:', ''])
          assertNotTransient(await rejectionOf(call(provider.url.replace('http:', scheme))))
      })

      it('keep their verdict inside other errors', async () => {
        const wrap = (cause: unknown) => new Error('The plan failed.', { cause: new Error('No answer.', { cause }) })
        assertTransient(wrap(await errorOf(call, json(503, {}, { 'retry-after': '2' }))), 2_000)
        assertNotTransient(wrap(await errorOf(call, json(400))))
      })
    })
  }

  needs('openssl').it('are not transient for an untrusted certificate', async () => {
    await using server = createServer(await (await authority()).issue(LOOPBACK))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
    for (const call of Object.values(CALLS)) assertNotTransient(await rejectionOf(call(url)))
  })

  it("are not transient for the user's own deadline in openai and anthropic, which report it as an abort", async () => {
    for (const call of [CALLS.openai, CALLS.anthropic]) {
      const neverAnswer = () => {}
      assertNotTransient(await errorOf((url) => call(url, { signal: AbortSignal.timeout(10) }), neverAnswer))
    }
  })

  describe('for an exhausted quota', () => {
    it("are not transient for OpenAI's 429, although the AI SDK calls it retryable", async () => {
      assertNotTransient(await errorOf(CALLS.openai, json(429, QUOTA, { 'x-should-retry': 'true' })))
      const error = await errorOf(CALLS.ai, json(429, QUOTA))
      assert.equal((error as { isRetryable: boolean }).isRetryable, true)
      assertNotTransient(error)
    })

    it("are not transient for Anthropic's 400 for credit, or its 429 for a spend limit", async () => {
      const credit = anthropicError('invalid_request_error', { message: 'Your credit balance is too low.' })
      assertNotTransient(await errorOf(CALLS.anthropic, json(400, credit)))
      for (const code of ['enforced_spend_limit_reached', 'contract_spend_limit_reached']) {
        const limit = anthropicError('rate_limit_error', { details: { error_code: code } })
        assertNotTransient(await errorOf(CALLS.anthropic, json(429, limit)))
      }
      assertTransient(await errorOf(CALLS.anthropic, json(429, anthropicError('rate_limit_error'))))
    })

    it('differ from throttling by their code, whatever the wording', async () => {
      for (const message of ['You exceeded your current quota (insufficient_quota).', 'Rate limit reached. Try again.'])
        for (const call of [CALLS.openai, CALLS.ai]) {
          assertTransient(await errorOf(call, json(429, openaiError('tokens', 'rate_limit_exceeded', message))))
          assertNotTransient(await errorOf(call, json(429, openaiError('tokens', 'insufficient_quota', message))))
        }
    })
  })

  describe("after the client's own retries", () => {
    for (const name of ['openai', 'anthropic', 'ai'] as const) {
      it(`follow the last of the three responses in ${name}`, async () => {
        const call = (url: string) => CALLS[name](url, { maxRetries: 2 })
        const busy = json(503, {}, SOON)
        await using provider = await mockProvider(busy, busy, json(429, {}, { 'retry-after': '90' }))
        assertTransient(await rejectionOf(call(provider.url)), 90_000)
        assert.equal(provider.responses.length, 3)
        assertNotTransient(await errorOf(call, busy, json(400)))
      })
    }

    it("follow the last error of the AI SDK's RetryError when a quota is involved", async () => {
      const call = (url: string) => CALLS.ai(url, { maxRetries: 1 })
      const error = await errorOf(call, json(429, QUOTA, SOON))
      assert.ok(RetryError.isInstance(error))
      assertNotTransient(error)
      assertTransient(await errorOf(call, json(429, QUOTA, SOON), json(503)))
    })
  })

  describe('in the middle of a stream', () => {
    type Read = (url: string, onOutput?: () => void) => Promise<unknown>

    async function drain(items: AsyncIterable<unknown>, onOutput?: () => void): Promise<void> {
      for await (const _ of items) onOutput?.()
    }

    /** `streamText()` throws nothing for an error event, so a handler has to throw what `onError` gets. */
    const aiStream =
      (api: 'chat' | 'responses'): Read =>
      async (url, onOutput) => {
        const errors: unknown[] = []
        const onError = ({ error }: { error: unknown }) => void errors.push(error)
        await drain(
          streamText({ model: aiModels(url)[api]('m'), prompt: 'hi', maxRetries: 0, onError }).textStream,
          onOutput
        )
        if (errors.length > 0) throw errors[0]
      }

    const chunk = { id: 'c', choices: [{ index: 0, delta: { role: 'assistant', content: 'Hi' } }] }
    const messageStart = { type: 'message_start', message: { id: 'm', role: 'assistant', content: [], usage: {} } }
    const responseStart = [
      { type: 'response.created', response: { id: 'r', created_at: 1, model: 'm' } },
      { type: 'response.output_item.added', output_index: 0, item: { type: 'message', id: 'i' } },
      { type: 'response.output_text.delta', item_id: 'i', output_index: 0, delta: 'Hi' }
    ]

    const CHAT = {
      start: [chunk],
      transient: [
        openaiError('server_error'),
        openaiError('tokens', 'rate_limit_exceeded'),
        openaiError('service_unavailable_error', 'server_is_overloaded'),
        // Compatible servers put an HTTP status in `code`.
        openaiError('upstream', 500)
      ],
      permanent: [QUOTA, openaiError('invalid_request_error'), openaiError('refusal'), openaiError('server_error', 400)]
    }
    const MESSAGES = {
      start: [messageStart],
      transient: ['overloaded_error', 'api_error', 'rate_limit_error', 'timeout_error'].map((type) =>
        anthropicError(type)
      ),
      permanent: ['invalid_request_error', 'billing_error'].map((type) => anthropicError(type))
    }
    const responseErrors = (code: string) => [
      { type: 'error', sequence_number: 3, code, message: 'failed', param: null },
      { type: 'error', sequence_number: 3, ...openaiError(code, code) },
      { type: 'response.failed', sequence_number: 3, response: { error: { code, message: 'failed' } } }
    ]
    const RESPONSES = {
      start: responseStart,
      transient: ['server_error', 'rate_limit_exceeded', 'server_is_overloaded'].flatMap(responseErrors),
      // The AI SDK makes up the status 500 for a code that it does not know.
      permanent: ['insufficient_quota', 'invalid_prompt', 'bio_policy', 'image_too_large'].flatMap(responseErrors)
    }

    const STREAMS: [name: string, events: Record<keyof typeof CHAT, object[]>, read: Read][] = [
      [
        'openai',
        CHAT,
        async (url, on) => drain(await openai(url).chat.completions.create({ ...PROMPT, stream: true }), on)
      ],
      [
        "openai's stream()",
        CHAT,
        (url, on) =>
          openai(url)
            .chat.completions.stream(PROMPT)
            .on('chunk', () => on?.())
            .done()
      ],
      [
        'anthropic',
        MESSAGES,
        async (url, on) => drain(await anthropic(url).messages.create({ ...PROMPT, stream: true }), on)
      ],
      [
        "anthropic's stream()",
        MESSAGES,
        (url, on) =>
          anthropic(url)
            .messages.stream(PROMPT)
            .on('streamEvent', () => on?.())
            .done()
      ],
      ['ai with chat completions', CHAT, aiStream('chat')],
      ['ai with responses', RESPONSES, aiStream('responses')],
      [
        'fetch',
        { start: [chunk], transient: [], permanent: [] },
        async (url, on) => drain((await fetch(url)).body!, on)
      ]
    ]

    for (const [name, { start, transient, permanent }, read] of STREAMS) {
      for (const [when, before] of Object.entries(transient.length === 0 ? {} : { before: [], after: start })) {
        it(`follow an error event ${when} the first output in ${name}`, async () => {
          for (const event of transient) assertTransient(await errorOf(read, stream(...before, event)))
          for (const event of permanent) assertNotTransient(await errorOf(read, stream(...before, event)))
        })
      }

      it(`are transient for a reset in ${name}`, async () => {
        await using provider = await mockProvider(openStream(...start))
        assertTransient(await rejectionOf(read(provider.url, () => provider.responses[0]!.socket?.resetAndDestroy())))
      })
    }

    it("are transient in streamText's onError, but not in its rejection without a cause", async () => {
      await using provider = await mockProvider(json(503, {}, { 'retry-after': '2' }))
      let reported: unknown
      const onError = ({ error }: { error: unknown }) => {
        reported = error
      }
      const { text } = streamText({ model: aiModels(provider.url).chat('m'), prompt: 'hi', maxRetries: 0, onError })
      const error = await rejectionOf(text)
      assertTransient(reported, 2_000)
      assert.ok(NoOutputGeneratedError.isInstance(error))
      assert.equal(error.cause, undefined)
      assertNotTransient(error)
    })
  })
})
