import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { temporaryFolder } from '../kit/folder.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { needs, packagePython } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { type Program, Site, WAIT } from '../python/site.ts'

const EXAMPLE = join(ROOT, 'examples/langgraph-agent')
const TOKENS = 30

type Message = { role: string; content: string }

/**
 * A mock of the provider. In its turns it looks up two orders, pays for both, and repeats the results of the payments.
 * It offers 200 more whenever it is asked again, and reuses the ids of its tool calls.
 */
class Provider implements AsyncDisposable {
  /** The turn of each answered request. */
  readonly paid: number[] = []
  /** Returns true if it has taken the request of this turn. */
  intercept: (turn: number, response: ServerResponse) => boolean = () => false
  readonly #server = createServer(async (request, response) => {
    const { messages } = (await json(request)) as { messages: Message[] }
    const turn = messages.filter(({ role }) => role === 'assistant').length
    if (this.intercept(turn, response)) return
    const message = { role: 'assistant', ...this.#reply(turn, messages) }
    this.paid.push(turn)
    const usage = { prompt_tokens: TOKENS - 10, completion_tokens: 10, total_tokens: TOKENS }
    response.writeHead(200, { 'content-type': 'application/json' })
    response.end(JSON.stringify({ id: 'reply', model: 'mock', choices: [{ index: 0, message }], usage }))
  })

  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/v1`
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections()
    await this.#server[Symbol.asyncDispose]()
  }

  #reply(turn: number, messages: Message[]): object {
    if (turn === 2) return { content: `${messages.at(-2)!.content} ${messages.at(-1)!.content}` }
    const amount = 100 + 200 * this.paid.filter((earlier) => earlier === turn).length
    const calls = ['A', 'B'].map((order, index) => {
      const [name, args] = turn === 0 ? ['look_up', { order }] : ['pay', { order, amount: amount + index }]
      return { id: `call_${index}`, type: 'function', function: { name, arguments: JSON.stringify(args) } }
    })
    return { content: null, tool_calls: calls }
  }
}

needs('package-python').describe('the LangGraph example [slow]', function () {
  this.timeout(300_000)

  it('passes ruff, and mypy in strict mode', async () => {
    const env = { ...process.env, MYPYPATH: join(ROOT, 'python') }
    const tool = (...args: string[]) =>
      promisify(execFile)(packagePython(), ['-B', '-m', ...args], { cwd: EXAMPLE, env }).catch(({ message, stdout }) =>
        assert.fail(`${message}\n${stdout}`)
      )
    const options = ['--no-cache', '--config', join(ROOT, 'python/pyproject.toml')]
    await tool('ruff', 'check', ...options, '--config', 'src = []')
    await tool('ruff', 'format', '--check', ...options)
    await tool('mypy', '--strict', `--cache-dir=${join(ROOT, 'node_modules/.cache/mypy')}`, 'refunds.py')
  })

  describe('with real processes', () => {
    let started: AsyncDisposableStack
    let site: Site
    let url: string
    let provider: Provider
    let workers: Program[]
    let startWorker: () => Promise<void>

    beforeEach(async () => {
      started = new AsyncDisposableStack()
      site = started.use(await Site.start())
      provider = started.use(new Provider())
      url = (await site.gateway()).url
      const base = await provider.listen()
      const env = {
        OPENAI_API_BASE: base,
        OPENAI_API_KEY: 'mock',
        OPENAI_MODEL: 'mock',
        LANGSMITH_TRACING: 'false',
        LANGCHAIN_TRACING_V2: 'false'
      }
      workers = []
      startWorker = async () => void workers.push(await site.worker(join(EXAMPLE, 'refunds.py'), url, { env }))
      await startWorker()
    })

    afterEach(() => started.disposeAsync())

    const submit = () => site.submit('refunds', 'refund', 'job', 'Two orders are broken.', { maxRetries: 1 })
    const record = () => site.record('refunds', 'job')

    /** Resolves with the request for this order, once the job has left its worker to wait for the answer. */
    async function requestFor(order: string): Promise<{ notify: string; amount: number }> {
      for await (const update of site.node.jobs.watch('refunds', 'job')) {
        const request =
          update.kind === 'progress' && (update.progress as { order: string; notify: string; amount: number })
        if (!request || request.order !== order) continue
        await workers.at(-1)!.until('the job to leave its worker', async () => (await record()).state === 'scheduled')
        return request
      }
      return assert.fail(`The job has ended without asking.\n${workers.at(-1)!.log}`)
    }

    async function answer(order: string, amount: number, isApproved: boolean): Promise<void> {
      const request = await requestFor(order)
      assert.equal(request.amount, amount)
      await site.node.jobs.notify('refunds', 'job', request.notify, isApproved)
    }

    /** Checks that each model call was paid once, and that each tool has run once. */
    async function assertDone(payments: string[]): Promise<void> {
      await workers.at(-1)!.stop()
      assert.deepEqual(provider.paid, [0, 1, 2])
      const lines = workers.flatMap(({ output }) => output.split('\n').slice(0, -1))
      const effects = lines.map((line) => line.replace(/ with the key [\da-f-]{36}$/, ''))
      assert.deepEqual(effects.sort(), ['Looking up A', 'Looking up B', ...payments])
    }

    const result = () => site.node.jobs.result('refunds', 'job', WAIT)

    it('pays what was approved, although the job resumes twice and on another worker', async () => {
      await submit()
      await requestFor('A')
      await workers[0]!.kill()
      await startWorker()
      await answer('A', 100, true)
      await answer('B', 101, false)
      assert.equal(await result(), 'Paid 100. The payment was not approved.')
      assert.deepEqual((await record()).usage, { tokens: 3 * TOKENS })
      await assertDone(['Paying 100 for A'])
    })

    it('repeats no parallel payment if its worker is killed during the next model call', async () => {
      let isCalling = false
      provider.intercept = (turn) => turn === 2 && !isCalling && (isCalling = true)
      await submit()
      await answer('A', 100, true)
      await answer('B', 101, true)
      await workers[0]!.until('the last model call', () => isCalling)
      await workers[0]!.kill()
      await startWorker()
      assert.equal(await result(), 'Paid 100. Paid 101.')
      await assertDone(['Paying 100 for A', 'Paying 101 for B'])
    })

    it("outlasts an outage of the provider at every turn, with the README's client", async () => {
      const refused: number[] = []
      provider.intercept = (turn, response) => {
        if (refused.includes(turn)) return false
        refused.push(turn)
        if (turn === 1) response.destroy()
        else response.writeHead(turn === 0 ? 503 : 429).end()
        return true
      }
      await using folder = await temporaryFolder()
      const { text } = fences(readRepositoryFile('examples/langgraph-agent/README.md')).find(
        ({ language }) => language === 'python'
      )!
      const script = join(folder.path, 'approve.py')
      await writeFile(script, text.replace('type="refund",', '$& id="job",'))
      const client = site.python(script, url)
      client.type('y\ny\n')
      assert.equal(await client.closed, 0, client.log)
      assert.match(client.output, /^(Approve .*? \[y\/n\] ){2}Paid 100\. Paid 101\.\n$/)
      assert.deepEqual(refused, [0, 1, 2])
      await assertDone(['Paying 100 for A', 'Paying 101 for B'])
    })
  })
})
