import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'
import { needs } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { until } from '../kit/until.ts'

const PYTHON = join(ROOT, 'examples/python')
const WAIT = { timeout: 60_000 }

/** Each step prints its name. The job's data says what the steps do in the first attempt, and later all succeed. */
const WORKER = `
import time
import hosting

class Busy(Exception):
    def __init__(self, *, status_code):
        super().__init__("try later")
        self.status_code, self.request_id = status_code, "req-7"

def order(faults, job):
    def step(name):
        def work(_key):
            print(name, flush=True)
            job.progress(name)
            fault = faults.get(name) if job.attempt == 1 else None
            if fault == "hang":
                time.sleep(600)
            if fault == "fail":
                raise Busy(status_code=429)
            return name
        return job.step(name, work)

    try:
        outcome = step("ship")
    except Busy as error:
        outcome = f"{step('refund')} after {error.status_code} {error}"
    try:
        step("mail")
    except Busy as error:
        raise RuntimeError("no mail") from error
    return outcome

hosting.host("shop", {"order": order}, lease=3000)
`

/** Returns what the handler sees of each exception when it is raised, and when it is replayed. */
const EXCEPTIONS = `
import json, subprocess, traceback, types, urllib.request
import hosting, mesh

class HttpError(OSError):
    def __init__(self, status_code):
        self.response = types.SimpleNamespace(status_code=status_code)

def throw(error):
    raise error

CASES = [
    lambda _: {}["key"],
    lambda _: open("missing"),
    lambda _: json.loads("{"),
    lambda _: b"\\xff".decode(),
    lambda _: mesh._opener.open(mesh.URL + "/missing"),
    lambda _: mesh.post("/missing"),
    lambda _: throw(urllib.error.URLError(ConnectionRefusedError(111, "refused"))),
    lambda _: throw(subprocess.CalledProcessError(2, ["ls"], b"output")),
    lambda _: throw(HttpError(503)),
    lambda _: throw(ValueError("x" * 20_000_000)),
]

def see(job, name, work):
    try:
        # The second call with a name then gets the stored error, as a later attempt would.
        job._names.clear()
        job.step(name, work)
    except Exception as error:
        traceback.format_exc()
        fields = [str(getattr(error, field, None)) for field in ("errno", "code", "status", "returncode", "pos", "response")]
        return [type(error).__name__, str(error)[:100], *fields]

def order(_data, job):
    return [[see(job, str(i), work) for i, work in enumerate(cases)] for cases in (CASES, [None] * len(CASES))]

hosting.host("shop", {"order": order})
`

/** Each attempt calls the URL in the job's data, outside any step. */
const CALLER = `
import hosting, mesh
hosting.host("shop", {"order": lambda url, _: mesh._opener.open(url).read().decode()}, concurrency=8)
`

/** The first call of the model gets a 429. Each prints the time. */
const SPENDER = `
import time
import hosting

class Busy(Exception):
    status_code, headers = 429, {"Retry-After": "1.5"}

def order(_data, job):
    def ask(is_busy):
        print(time.time(), flush=True)
        job.step(f"inner-{is_busy}", lambda _: job.used({"usd": 0.5}))
        job.used({"tokens": 3})
        if is_busy:
            raise Busy()
        job.used({"tokens": 4})

    try:
        job.step("ask", lambda _: ask(True), uses={"tokens": 50})
    except Busy:
        job.step("again", lambda _: ask(False), uses={"tokens": 50})

hosting.host("shop", {"order": order})
`

/** The classes have the names and fields of those in openai, anthropic, httpx and requests. */
const CLASSIFIED = `
import json, types, urllib.error
import hosting, mesh

def error(name, base=Exception, status=None, headers={}, **fields):
    made = type(name, (base,), {})("rate limit: try again")
    vars(made).update(fields, response=status and types.SimpleNamespace(status_code=status, headers=headers))
    return made

def wrapped(cause):
    made = RuntimeError()
    made.__cause__ = cause or made
    return made

print(json.dumps({name: hosting.classify(each) for name, each in {
    "seconds": error("RateLimitError", status=429, headers={"Retry-After": "90"}),
    "ms": error("RateLimitError", status=429, headers={"retry-after": "90", "Retry-After-Ms": "1500.4"}),
    "date": error("HTTPError", OSError, 503, {"RETRY-AFTER": "Fri, 01 Jan 2100 00:00:00 GMT"}),
    "nonsense": error("HTTPStatusError", status=500, headers={"retry-after": "nan"}),
    "stream": error("APIStatusError", status=200, body={"error": {"type": "overloaded_error"}}),
    "timeout": error("APITimeoutError", type("APIConnectionError", (Exception,), {})),
    "refused": urllib.error.URLError(ConnectionRefusedError()),
    "wrapped": wrapped(error("Busy", status_code=529)),
    "own": error("Custom", retryable=True),
    "quota": error("RateLimitError", status=429, headers={"retry-after": "1"}, code="insufficient_quota"),
    "credit": error("BadRequestError", status=400),
    "unimplemented": error("HTTPError", status=501),
    "forbidden": error("InternalServerError", status=500, headers={"X-Should-Retry": "false"}),
    "handler": mesh.MeshError(500, "ERR_HANDLER", "bug", {"retryable": False}),
    "text": error("ValueError", status_code=[429], code={}),
    "cycle": wrapped(None),
}.items()}))
`

needs('python3').describe('the steps of the Python worker [slow]', function () {
  this.timeout(120_000)

  async function shop(
    stack: AsyncDisposableStack,
    faults: Record<string, 'fail' | 'hang'> | string,
    retryFor?: number
  ) {
    const dataDir = stack.use(await temporaryFolder()).path
    const { node, url } = stack.use(await plainNode({}, { dataDir, controlPlane: { expect: 1 } }))
    const front = await node.agent('front')
    await front.send('shop', faults, {
      id: 'job',
      type: 'order',
      durable: 'replicated',
      retryDelay: 1,
      maxRetries: 1,
      retryFor,
      ...WAIT
    })
    const effects: string[] = []
    const start = (program: string) => {
      const env = { ...process.env, MESH_URL: url }
      const worker = spawn('python3', ['-B', '-c', program], { env, cwd: PYTHON, stdio: ['ignore', 'pipe', 'ignore'] })
      stack.defer(() => void worker.kill('SIGKILL'))
      createInterface(worker.stdout).on('line', (line) => effects.push(line))
      return worker
    }
    const lastProgress = async () =>
      (await Array.fromAsync(node.jobs.watch('shop', 'job'))).flatMap((update) =>
        update.kind === 'progress' && update.attempt === 2 ? `${update.step}: ${update.progress}` : []
      )
    const record = () => node.jobs.get('shop', 'job', { steps: true })
    return { effects, start, lastProgress, record, result: () => node.jobs.result('shop', 'job', WAIT) }
  }

  it('take the same branch after SIGKILL, and give each part of progress once', async () => {
    await using stack = new AsyncDisposableStack()
    const { effects, start, result, record, lastProgress } = await shop(stack, { ship: 'fail', mail: 'hang' })
    const worker = start(WORKER)
    await until('the last step', () => effects.includes('mail'), WAIT.timeout)
    worker.kill('SIGKILL')
    start(WORKER)
    assert.equal(await result(), 'refund after 429 try later')
    assert.deepEqual(effects, ['ship', 'refund', 'mail', 'mail'])
    assert.deepEqual(await lastProgress(), ['ship: ship', 'refund: refund', 'mail: mail'])
    assert.partialDeepStrictEqual((await record())!.steps, [
      { name: 'ship', error: { name: 'Busy', status: 429, requestId: 'req-7' } }
    ])
  })

  it('retry only the step whose error the handler has wrapped', async () => {
    await using stack = new AsyncDisposableStack()
    const { effects, start, result, record } = await shop(stack, { ship: 'fail', mail: 'fail' })
    start(WORKER)
    assert.equal(await result(), 'refund after 429 try later')
    assert.deepEqual(effects, ['ship', 'refund', 'mail', 'mail'])
    assert.equal((await record())!.history![0]!.step, 'mail')
  })

  it('replay the exceptions of the standard library with their class, text and fields', async () => {
    await using stack = new AsyncDisposableStack()
    const { start, result } = await shop(stack, {})
    start(EXCEPTIONS)
    const [raised, replayed] = (await result()) as unknown[][][]
    assert.deepEqual(replayed, raised)
    assert.equal(raised!.at(-1)![0], 'ValueError')
  })

  it('outlast the outage of a provider, and wait for its Retry-After', async () => {
    await using stack = new AsyncDisposableStack()
    const times: number[] = []
    const provider = createServer((request, response) => {
      const call = times.push(performance.now())
      if (call === 2) request.destroy()
      else response.writeHead(call > 5 ? 200 : 503, call === 1 ? { 'Retry-After': '1' } : {}).end('text')
    })
    await once(stack.use(provider).listen(0, '127.0.0.1'), 'listening')
    const { start, result } = await shop(stack, `http://127.0.0.1:${(provider.address() as AddressInfo).port}`, 60_000)
    start(CALLER)
    assert.equal(await result(), 'text')
    assert.ok(times[1]! - times[0]! >= 990)
  })

  it('report their usage, and wait while a 429 holds their resource', async () => {
    await using stack = new AsyncDisposableStack()
    const { effects, start, result, record } = await shop(stack, {})
    start(SPENDER)
    await result()
    assert.deepEqual((await record())!.usage, { tokens: 10, usd: 1 })
    assert.equal(effects.length, 2)
    assert.ok(Number(effects[1]) - Number(effects[0]) >= 1.49)
  })

  it('classify exceptions by their fields and classes', () => {
    const failures = JSON.parse(execFileSync('python3', ['-B', '-c', CLASSIFIED], { cwd: PYTHON, encoding: 'utf8' }))
    const all = (names: string, transient: boolean) =>
      Object.fromEntries(names.split(' ').map((name) => [name, { transient }]))
    assert.deepEqual(failures, {
      seconds: { transient: true, delay: 90_000 },
      ms: { transient: true, delay: 1_500 },
      date: { transient: true, delay: 86_400_000 },
      ...all('nonsense stream timeout refused wrapped own', true),
      ...all('quota credit unimplemented forbidden handler text cycle', false)
    })
  })
})
