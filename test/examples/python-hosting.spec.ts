import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { type Agent, createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { until } from '../kit/until.ts'

const PATIENCE_MS = 60_000

/** Each function becomes the handler of its name. `pay()` prints a line, as the record of paid work. */
const PRELUDE = `
import asyncio, contextlib, inspect, sys, threading, time
from concurrent.futures import ThreadPoolExecutor
import hosting

def pay(text, value=None):
    sys.stdout.write(f"{text}\\n")
    sys.stdout.flush()
    return value

def echo(data, job):
    return data
`

const NESTED = `
shared = ThreadPoolExecutor(2)

def summarise(how, job):
    def inner(name):
        job.step("model", lambda _: job.progress(name))
        return [job.step("model", lambda _: pay(name, name)), job.child("check", AGENT, name, type="echo")]

    def document(name):
        def work(_):
            if how == "own pool":
                with ThreadPoolExecutor() as pool:
                    value = pool.submit(inner, name).result()
            elif how == "shared pool":
                value = shared.submit(lambda: inner(name)).result()
            else:
                value = inner(name)
            if name == "b" and job.attempt == 1:
                raise RuntimeError("failed after its nested calls")
            return value
        return job.step(name, work)

    return [document(name) for name in "abc"]

def recover(_, job):
    def inner(_):
        if pay("inner", job.attempt) == 1:
            raise RuntimeError("failed")
        return "recovered"
    return job.step("outer", lambda _: [job.step("first", lambda _: pay("first", 1)), job.step("inner", inner)])

def beside(_, job):
    began = threading.Event()
    with ThreadPoolExecutor() as pool:
        other = pool.submit(lambda: began.wait() and job.step("other", lambda _: 1))
        return job.step("own", lambda _: began.set() or other.result())
`

const VALUES = `
def make(kind):
    deep = []
    for _ in range(200):
        deep = [deep]
    return {"object": object(), "nan": [float("nan")], "deep": deep, "large": "x" * 40_000_000}[kind]

def step(kind, job):
    try:
        job.step("ask", lambda _: pay(kind, make(kind)))
    except Exception as error:
        raise RuntimeError(f"wrapped {error}") from error

def result(kind, job):
    return pay(kind, make(kind))

def copy(_, job):
    value = {"b": (1.0, -0.0, 0.5, 1e20, 1e300), 7: 2**64 + 1, "2": "\\ud83d", "__proto__": None}
    pay(ascii(job.step("value", lambda _: value)))
    if job.attempt == 1:
        raise RuntimeError("again")
`

const ASYNC = `
loops = set()

async def model(job, name):
    loops.add(asyncio.get_running_loop())
    await job.progress(name)
    job.progress(name)
    return pay(name, name)

async def parent(_, job):
    async def document(name):
        return await job.step(name, lambda _: asyncio.gather(job.step("model", lambda _: model(job, name))))

    async def flaky(_):
        if job.attempt == 1:
            raise TimeoutError
        return len(loops)

    children = [job.child(str(n), AGENT, n, type="leaf") for n in range(40)]
    documents, numbers = await asyncio.gather(asyncio.gather(*map(document, "ab")), asyncio.gather(*children))
    return [documents, sum(numbers), await job.step("flaky", flaky)]

async def leaf(number, job):
    return await job.step("number", lambda _: number)

def plain(_, job):
    return job.step("model", lambda _: model(job, "plain"))

async def parts(_, job):
    yield await job.step("model", lambda _: asyncio.sleep(0, "a"))
    yield "b"
`

const SLOTS = `
running, lock = [], threading.Lock()

def busy(_=None, job=None):
    running.append(1)
    time.sleep(0.05)
    pay(len(running))
    running.pop()

def parent(how, job):
    def child(index):
        job.child(f"child-{index}", AGENT, None, type="busy")
        if index == 0:
            job.step("after", busy)

    if how == "parallel":
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(child, range(4)))
    elif how == "in a step":
        job.step("outer", lambda _: [busy(), child(1), busy()])
    elif how == "in a step's pool":
        with ThreadPoolExecutor(1) as pool:
            pool.submit(int).result()
            job.step("outer", lambda _: pool.submit(child, 1).result())
    else:
        child(1)
    busy()

def locking(_, job):
    hosting.STALL_SECONDS = 0.2
    pay("began")
    with lock:
        job.child("child", "gate", None, type="pass")

def draining(_, job):
    pay("began")
    sys.stdin.readline()
    threading.main_thread().join(1)
    with ThreadPoolExecutor() as pool:
        return pool.submit(job.step, "late", lambda _: "done").result()
`

needs('python3').describe('hosting.py [slow]', function () {
  this.timeout(2 * PATIENCE_MS)
  const suite = new AsyncDisposableStack()
  let node: Node
  let front: Agent
  let agents = 0

  before(async () => {
    const dataDir = suite.use(await temporaryFolder()).path
    const transports = { http2: { listen: '127.0.0.1:0' } }
    node = suite.use(await createNode({ dataDir, controlPlane: { expect: 1 }, logger: false, transports }))
    front = await node.agent('front')
  })
  after(() => suite.disposeAsync())

  /** Starts a worker with a concurrency of 1. */
  function host(handlers: string) {
    const agent = `worker-${agents++}`
    const functions = '{name: one for name, one in globals().items() if inspect.isfunction(one)}'
    const program = `AGENT = "${agent}"${PRELUDE}${handlers}\nhosting.host(AGENT, ${functions})`
    const options = { env: { ...process.env, MESH_URL: node.endpoints[0] }, cwd: join(ROOT, 'examples/python') }
    const worker = spawn('python3', ['-B', '-c', program], { ...options, stdio: ['pipe', 'pipe', 'ignore'] })
    const lines: string[] = []
    const reader = createInterface(worker.stdout).on('line', (line) => lines.push(line))
    const closed = once(reader, 'close')
    return {
      worker,
      lines,
      async run(type: string, data: string | null = null) {
        const { id } = await front.send(agent, data, { type, durable: 'replicated', retryDelay: 1 })
        const updates = await Array.fromAsync(node.jobs.watch(agent, id, { timeout: PATIENCE_MS }))
        const progress = updates.flatMap((update) => (update.kind === 'progress' ? [update] : []))
        return { ...(await node.jobs.get(agent, id, { steps: true }))!, progress }
      },
      /** Ends the worker, and returns all its lines. */
      async paid() {
        worker.kill('SIGKILL')
        await closed
        return lines
      },
      [Symbol.dispose]: () => void worker.kill('SIGKILL')
    }
  }

  for (const how of ['own thread', 'own pool', 'shared pool']) {
    it(`names steps, children and progress within the outer step that calls them in its ${how}`, async () => {
      using worker = host(NESTED)
      const { result, attempts, progress } = await worker.run('summarise', how)
      assert.deepEqual([result, attempts], [[...'abc'].map((name) => [name, name]), 2])
      assert.deepEqual(await worker.paid(), ['a', 'b', 'c'])
      assert.partialDeepStrictEqual(progress.at(-1), { step: 'c / model', progress: 'c' })
    })
  }

  it('retries a nested step whose error has ended the attempt', async () => {
    using worker = host(NESTED)
    assert.partialDeepStrictEqual(await worker.run('recover'), { result: [1, 'recovered'], attempts: 2 })
    assert.deepEqual(await worker.paid(), ['first', 'inner', 'inner'])
  })

  it("keeps the name of a step that runs beside the handler's own", async () => {
    using worker = host(NESTED)
    const { steps } = await worker.run('beside')
    assert.deepEqual(steps!.map(({ name }) => name).sort(), ['other', 'own'])
  })

  for (const type of ['step', 'result']) {
    it(`pays once for a ${type} that cannot be stored`, async () => {
      for (const kind of ['object', 'nan', 'deep', 'large']) {
        using worker = host(VALUES)
        const { state, error } = await worker.run(type, kind)
        // The gateway takes this result and then drops it, as for a TypeScript handler.
        const isDropped = type === 'result' && kind === 'deep'
        assert.deepEqual([state, await worker.paid()], [isDropped ? 'succeeded' : 'failed', [kind]])
        if (!isDropped) assert.match(error!.message, kind === 'large' ? /ERR_MESSAGE_TOO_LARGE/ : /ERR_UNREPRESENTABLE/)
      }
    })
  }

  it('gives the first attempt the same copy of a value as the next', async () => {
    using worker = host(VALUES)
    await worker.run('copy')
    const copy = `{'2': '\\ufffd', '7': ${2n ** 64n + 1n}, 'b': [1, 0, 0.5, ${10n ** 20n}, 1e+300], '__proto__': None}`
    assert.deepEqual(await worker.paid(), [copy, copy])
  })

  it('runs async handlers, step functions and generators on one event loop', async () => {
    using worker = host(ASYNC)
    assert.equal((await worker.run('plain')).result, 'plain')
    const { result, attempts, steps } = await worker.run('parent')
    assert.deepEqual([result, attempts], [[[['a'], ['b']], 780, 1], 2])
    assert.ok(steps!.some(({ name }) => name === 'b / model'))
    assert.partialDeepStrictEqual((await worker.run('parts')).progress, [{ progress: 'a' }, { progress: 'b' }])
    assert.deepEqual((await worker.paid()).sort(), ['a', 'b', 'plain'])
  })

  it('runs one job at a time while parents wait for children and go on', async () => {
    using worker = host(SLOTS)
    const kinds = ['parallel', 'in a step', "in a step's pool", 'alone', 'alone', 'parallel']
    const jobs = await Promise.all(kinds.flatMap((how) => [worker.run('parent', how), worker.run('busy')]))
    assert.deepEqual(new Set(jobs.map(({ state }) => state)), new Set(['succeeded']))
    assert.deepEqual(new Set(await worker.paid()), new Set(['1']))
  })

  it('does not deadlock if a parent holds a lock that the running job waits for', async () => {
    using worker = host(SLOTS)
    const pass = () => until('both jobs', () => worker.lines.length === 2, PATIENCE_MS)
    await node.agent('gate', { receive: { pass } })
    const jobs = await Promise.all([worker.run('locking'), worker.run('locking')])
    assert.partialDeepStrictEqual(jobs, [{ state: 'succeeded' }, { state: 'succeeded' }])
  })

  it('lets a job use threads during the drain', async () => {
    using worker = host(SLOTS)
    const job = worker.run('draining')
    await until('the job', () => worker.lines.length > 0, PATIENCE_MS)
    worker.worker.kill('SIGTERM')
    worker.worker.stdin.write('\n')
    const exit = once(worker.worker, 'exit')
    assert.partialDeepStrictEqual(await job, { result: 'done', attempts: 1 })
    assert.deepEqual(await exit, [0, null])
  })
})
