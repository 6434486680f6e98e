import assert from 'node:assert/strict'
import { pathToFileURL } from 'node:url'
import { build } from 'esbuild'
import { isRefusal } from '../../../src/delivery/transient-error.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { freePort } from '../../kit/free-port.ts'
import { assertNotTransient, assertTransient, errorOf, json, rejectionOf } from './kit.ts'

const CLIENTS = `
import { createOpenAI } from '@ai-sdk/openai'
import Anthropic from '@anthropic-ai/sdk'
import { generateText } from 'ai'
import OpenAI from 'openai'
const PROMPT = { model: 'm', max_tokens: 1, messages: [{ role: 'user', content: 'hi' }] }
const settings = (baseURL) => ({ baseURL, apiKey: 'test', maxRetries: 0, logLevel: 'off' })
export const openai = (url, options) => new OpenAI(settings(url)).chat.completions.create(PROMPT, options)
export const anthropic = (url, options) => new Anthropic(settings(url)).messages.create(PROMPT, options)
export const ai = (url, { signal: abortSignal, timeout } = {}) =>
  generateText({ model: createOpenAI(settings(url)).chat('m'), prompt: 'hi', maxRetries: 0, abortSignal, timeout })
`

describe('the errors of minified clients [slow]', () => {
  let calls: Record<string, (url: string, options?: object) => Promise<unknown>>

  before(async () => {
    await using folder = await temporaryFolder()
    const outfile = `${folder.path}/clients.cjs`
    const stdin = { contents: CLIENTS, resolveDir: import.meta.dirname }
    await build({ stdin, outfile, bundle: true, minify: true, platform: 'node', logLevel: 'silent' })
    calls = (await import(pathToFileURL(outfile).href)).default
  })

  for (const name of ['openai', 'anthropic', 'ai']) {
    it(`are judged like the original ones: ${name}`, async () => {
      const call = calls[name]
      const neverAnswer = () => {}
      const user = new AbortController()
      const refused = [
        await errorOf(call, json(503)),
        await errorOf(call, json(409)),
        await rejectionOf(call(`http://127.0.0.1:${await freePort()}`))
      ]
      const served = [
        await errorOf((url) => call(url, { timeout: 10 }), neverAnswer),
        await errorOf(call, json(504)),
        await errorOf(call, ({ socket }) => socket!.resetAndDestroy())
      ]
      const aborted = await errorOf(
        (url) => call(url, { signal: user.signal }),
        () => user.abort()
      )
      const mistakes = [await errorOf(call, json(400)), await rejectionOf(call('no URL'))]
      assert.ok(refused[0].constructor.name.length < 5, `the class ${refused[0].constructor.name} is not minified`)
      for (const error of [...refused, ...served]) assertTransient(error)
      for (const error of [aborted, ...mistakes]) assertNotTransient(error)
      for (const error of [...refused, ...mistakes]) assert.ok(isRefusal(error), String(error))
      for (const error of [...served, aborted]) assert.ok(!isRefusal(error), String(error))
    })
  }
})
