import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, readdirSync, statSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { Ajv } from 'ajv'
import { build } from 'esbuild'
import { temporaryFolder } from '../kit/folder.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'
import {
  CHAT_PACKAGES,
  checkCoreRoute,
  checkRecipeInDev,
  checkRecipeStandalone,
  NEXT_PACKAGES,
  startStandalone
} from './next.ts'
import { checkChatInBrowser } from './next-chat.ts'
import {
  application,
  commonJs,
  grpcExport,
  jestTest,
  mixedMesh,
  nativeCode,
  optionalFeatures,
  ownModules,
  ownTracing,
  readme,
  redeployedJob,
  withAi
} from './programs.ts'
import { env, install, run, runIn, writeFiles } from './run.ts'
import { followFirstJob, followFirstMesh, type Project } from './tutorial.ts'

const root = join(import.meta.dirname, '..', '..')
/** The tools of an application. They are installed beside the project, so that its size stays that of the package. */
const TOOLS = [
  'pnpm@12',
  '@yarnpkg/cli-dist@4',
  'bun@1',
  'jest@30',
  'typescript@5.9',
  '@cyclonedx/cyclonedx-library@10'
]

const fiveLines = `
import { createNode } from 'phoenix-mesh'
await using node = await createNode({ dataDir: './data' })
await node.agent('greeter', { handle: { greet: async (message) => 'hello ' + message.data } })
const caller = await node.agent('caller')
console.log((await caller.request('greeter', 'world', { type: 'greet' })).data)
`

/** The oldest supported release. */
const OLDEST_NODE = '22.15.0'

/** Uses each lazily loaded library, and prints those that were loaded too early. Node.js 22 has no `using`. */
const features = `
import { readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
const loaded = []
const files = new Set()
registerHooks({
  resolve: (name, context, next) => (loaded.push(name), next(name, context)),
  load: (url, context, next) => (files.add(url), next(url, context))
})
const { createNode } = await import('phoenix-mesh')
const first = await createNode({ dataDir: './features' })
const optional = /^(@hpke|@peculiar|@opentelemetry|prom-client|tar|yaml|pino|hdr-|@libp2p.pnet|@libp2p.yamux|sodium-native|@a2a|@modelcontext|node:http)/
// The source maps name the packages in each chunk. Only lazily loaded libraries have chunks without a map.
const chunks = [...files].filter((url) => /phoenix-mesh.dist.*js$/.test(url) && !/(require|native).cjs|runtime|index.js/.test(url))
for (const { sources } of chunks.map((url) => JSON.parse(readFileSync(new URL(url + '.map'))))) {
  loaded.push(...sources.map((path) => path.split('node_modules/').at(-1)))
}
console.log(loaded.includes('libp2p/dist/src/libp2p.js'), loaded.filter((name) => optional.test(name)))
const count = (pattern) => [...files].filter((url) => pattern.test(url)).length
console.log(count(/node_modules.phoenix-mesh.dist/) < 100, count(/uint8arrays.dist.src.alloc/) < 5)
await first.agent('echo', { handle: { echo: ({ data }) => data } })
const exporter = { export: (spans, done) => done({ code: 0 }) }
const observability = { listen: '127.0.0.1:0', tracing: { sample: 1, exporter } }
const second = await createNode({ bootstrap: first.multiaddrs, observability })
await second.ready()
const caller = await second.agent('caller')
console.log((await caller.request('echo', 'secret', { type: 'echo', encrypt: true })).data)
const pipeline = await second.pipeline('p', { stages: [{ name: 'echo', agent: 'echo' }] })
for await (const item of pipeline.process(['item'])) console.log(item)
console.log((await fetch(second.endpoints[0])).status, (await first.backup('backup.tar.gz')).files > 0)
await second.stop()
await first.stop()
`

/** Both bridges and a contract, with the clients that the package installs. */
const bridges = `
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { createNode, defineAgent } from 'phoenix-mesh'
import * as v from 'valibot'
const expose = { expose: ['*'] }
const transports = { http2: { listen: '127.0.0.1:0' } }
const inner = await createNode({ transports, mcp: expose, a2a: expose })
const contract = defineAgent({ name: 'greeter', requests: { greet: { input: v.object({ name: v.string() }) } } })
await inner.agent(contract, { handle: { greet: ({ data }) => 'hello ' + data.name } })
const [url] = inner.endpoints
const servers = { tools: { url: url + '/mcp' } }
const outer = await createNode({ transports, mcp: { ...expose, servers }, a2a: { agents: { partner: url + '/a2a/greeter' } } })
const client = new Client({ name: 'test', version: '1' })
await client.connect(new StreamableHTTPClientTransport(new URL('/mcp', outer.endpoints[0])))
for (const name of ['tools_greeter_greet', 'partner_greet']) {
  console.log((await client.callTool({ name, arguments: { name } })).content[0].text)
}
await client.close()
await outer.stop()
await inner.stop()
`

const simulation = `
import { createMesh } from 'phoenix-mesh/testing'
const mesh = await createMesh({ nodes: 2 })
console.log(mesh.nodes.map((node) => node.peers().length).join())
await mesh[Symbol.asyncDispose]()
`

const erlangMarks = `
console.log(Object.keys(await import('phoenix-mesh/protocols/distributed-erlang')).join())
`

/** Prints whether the entry points share their classes, and the first frame of an error's stack. */
const bundled = `
import { decode, MeshError } from 'phoenix-mesh'
import { createMesh } from 'phoenix-mesh/testing'
const errors = [await createMesh({ nodes: -1 }).catch((error) => error)]
try {
  decode(new Uint8Array())
} catch (error) {
  errors.push(error)
}
console.log(errors.map((error) => error instanceof MeshError).join(), errors[1].stack.split('\\n')[1])
`

const typed = `
import { createNode, MeshError, type Node } from 'phoenix-mesh'
import { createMesh } from 'phoenix-mesh/testing'
const node: Node = await createNode({ start: false })
const code: string = new MeshError('ERR_TIMEOUT', 'late').code
const mesh = await createMesh({ nodes: [{ name: 'a', region: 'eu' }], seed: 42, latency: [1, 20], loss: 0.01 })
// @ts-expect-error a configuration key that does not exist
await createNode({ nonsense: 1 })
console.log(node.peerId.toString(), code, mesh.trace.digest())
`

/** Commits the working tree to a new repository, without the development tools that the build does not use. */
async function commitCopy(repository: string): Promise<void> {
  for (const name of [
    'src',
    'protocols',
    'docs',
    'examples',
    'LICENSE',
    ...globSync('python/{README.md,pyproject.toml,phoenix_mesh}', { cwd: root }),
    ...globSync('*.md', { cwd: root }),
    ...globSync('scripts/*.js', { cwd: root }),
    'scripts/bundled',
    'scripts/pack-core.ts',
    'tsconfig.json',
    'tsconfig.build.json',
    'package-lock.json',
    '.gitignore'
  ]) {
    await cp(join(root, name), join(repository, name), { recursive: true })
  }
  const manifest = JSON.parse(await readFile(join(root, 'package.json'), 'utf8'))
  const { dependencies } = JSON.parse(await readFile(join(root, 'scripts/bundled/package.json'), 'utf8'))
  const tools = ['typescript', '@types/node', 'rolldown', 'esbuild', 'preact', 'uplot', 'd3-hierarchy', 'ai']
  const used = [...tools, ...Object.keys(dependencies)]
  manifest.devDependencies = Object.fromEntries(used.map((name) => [name, manifest.devDependencies[name]]))
  await writeFile(join(repository, 'package.json'), JSON.stringify(manifest))
  const git = (...args: string[]) => run('git', args, { cwd: repository })
  await git('init')
  await git('add', '.')
  await git('-c', 'user.name=test', '-c', 'user.email=test@example.com', 'commit', '-qm', 'test', '--no-gpg-sign')
}

/** The size of a project's packages as `du -sm` gives it on a file system with blocks of 4 KiB. */
function installedMiB(project: string): number {
  const entries = readdirSync(join(project, 'node_modules'), { recursive: true, withFileTypes: true })
  const sizes = entries.map((entry) => (entry.isFile() ? statSync(join(entry.parentPath, entry.name)).size : 1))
  return Math.ceil(sizes.reduce((blocks, size) => blocks + Math.ceil(size / 4_096), 0) / 256)
}

async function checkTypes(project: string, file: string): Promise<void> {
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc')
  const types = ['--types', 'node', '--typeRoots', join(root, 'node_modules', '@types')]
  const strict = ['--strict', '--exactOptionalPropertyTypes', '--module', 'nodenext', '--target', 'es2024']
  const lib = ['--lib', 'es2024,esnext.disposable,dom']
  assert.equal(await runIn(project, process.execPath, compiler, '--noEmit', ...strict, ...lib, ...types, file), '')
}

/** Bundles `application.js` in each format, and runs it in a folder without `node_modules`. */
async function checkBundles(project: string): Promise<void> {
  for (const [format, minify] of [
    ['esm', false],
    ['esm', true],
    ['cjs', false],
    ['cjs', true]
  ] as const) {
    await using folder = await temporaryFolder()
    const outfile = join(folder.path, format === 'esm' ? 'main.mjs' : 'main.cjs')
    const entryPoints = [join(project, 'application.js')]
    await build({ entryPoints, outfile, bundle: true, platform: 'node', format, minify, logLevel: 'silent' })
    assert.equal(await runIn(folder.path, process.execPath, outfile), 'secret\nitem\ntrue true\ntrue RoutingError')
  }
}

needs('git').describe('the packed package in an empty project [slow]', function () {
  this.timeout(600_000)
  let project: string
  let tarball: string

  const inProject = (file: string, ...args: string[]) => runIn(project, file, ...args)
  const oldestNode = () => join(project, 'oldest', 'node_modules', '.bin', 'node')
  const installed = (path = '') => join(project, 'node_modules', 'phoenix-mesh', path)
  const shipped = (pattern: string) => globSync(pattern, { cwd: installed(), exclude: ['node_modules'] })
  const node = (script: string) => inProject(process.execPath, script)

  const tool = (name: string) => join(project, 'tools', 'node_modules', '.bin', name)
  const readJson = async (path: string) => JSON.parse(await readFile(path, 'utf8'))

  /** Adds the package and Next.js to an empty folder with pnpm's defaults, and fails unless pnpm exits with 0. */
  async function addWithPnpm(folder: string, file: string, ...more: string[]): Promise<void> {
    await writeFiles(folder, { 'package.json': '{ "private": true }', 'native.mjs': nativeCode })
    await runIn(folder, tool('pnpm'), 'add', `phoenix-mesh@file:${file}`, ...NEXT_PACKAGES, ...more)
  }

  /** Compiles a file of a CommonJS project with TypeScript 5, whose default libraries and resolutions are older. */
  async function compileOlder(text: string, flags: string): Promise<string> {
    await writeFiles(project, { 'commonjs/package.json': '{}', 'commonjs/main.ts': text })
    const types = ['--types', 'node', '--typeRoots', join(root, 'node_modules', '@types')]
    const compiling = inProject(tool('tsc'), '--strict', ...types, ...flags.split(' '), 'commonjs/main.ts')
    assert.equal(await compiling.catch((error) => error.stdout), '', flags)
    return node('commonjs/main.js')
  }

  async function checkDashboard(phoenix: string): Promise<void> {
    const server = spawn(oldestNode(), [phoenix, 'dashboard'], {
      cwd: project,
      env,
      stdio: ['ignore', 'pipe', 'ignore']
    })
    const ended = once(server, 'exit')
    try {
      const url = new URL(String((await Promise.race([once(server.stdout, 'data'), ended]))[0]))
      const get = async (path: string, init?: RequestInit) => (await fetch(new URL(path, url), init)).text()
      assert.match(await get(url.href), /src="app\.js"/)
      assert.match(await get('app.js'), /Needs attention/)
      assert.match(await get('licenses.txt'), /^preact \d/m)
      const headers = { authorization: `Bearer ${url.searchParams.get('token')}`, 'content-type': 'application/json' }
      const snapshot = () => get('api/snapshot', { method: 'POST', headers, body: '{"viewer":"test"}' })
      await until('the agent in a snapshot', async () => (await snapshot()).includes('"greeter"'))
    } finally {
      server.kill()
    }
    assert.deepEqual(await ended, [0, null])
  }

  before(async () => {
    project = await mkdtemp(join(tmpdir(), 'phoenix-mesh-package-'))
    // npm installs a git URL by packing it, so one tarball covers both ways to install.
    await commitCopy(join(project, 'repository'))
    await inProject('npm', 'pack', '--prefer-offline', '--loglevel=error', `git+file://${project}/repository`)
    tarball = join(project, (await readdir(project)).find((name) => name.endsWith('.tgz'))!)
    const files = { 'package.json': '{ "private": true, "type": "module" }', 'five-lines.js': fiveLines }
    const more = {
      'import.js': "import 'phoenix-mesh'",
      'features.js': features,
      'bridges.js': bridges,
      'simulation.js': simulation,
      'erlang-marks.js': erlangMarks,
      'bundled.js': bundled,
      'typed.ts': typed,
      'readme.js': readme,
      'job.js': redeployedJob,
      'application.js': application,
      'own-modules.ts': ownModules,
      'own-tracing.js': ownTracing,
      'mixed-mesh.js': mixedMesh,
      'grpc.js': grpcExport
    }
    for (const [name, text] of Object.entries({ ...files, ...more })) await writeFile(join(project, name), text)
    await inProject('npm', 'install', '--prefer-offline', '--no-audit', '--no-fund', tarball)
    await install(project, '--prefix', 'tools', ...TOOLS)
    await inProject('npm', 'install', '--prefer-offline', '--no-audit', '--prefix', 'oldest', `node@${OLDEST_NODE}`)
    assert.equal(await inProject(oldestNode(), '--version'), `v${OLDEST_NODE}`)
  })

  after(() => rm(project, { recursive: true, force: true }))

  it('takes at most 150 MB', () => {
    const size = installedMiB(project)
    console.log(`phoenix-mesh: ${size} MB installed`)
    assert.ok(size <= 150, `${size} MB`)
  })

  it("runs the README's program and a job", async () => {
    assert.equal(await node('readme.js'), 'hello mesh\nno\nbroker\ndraft ready')
    assert.equal(await node('job.js'), 'v1 planned the report, and v2 wrote it')
  })

  it("runs in an application's esbuild bundle", () => checkBundles(project))

  it("shares the application's OpenTelemetry context", async () => {
    assert.equal(await node('own-tracing.js'), 'true')
  })

  it('shows the version of each bundled package to npm audit and in its SBOM, and ships its license', async () => {
    let audited: Record<string, string[]> = {}
    await using registry = createServer(async (request, response) => {
      if (request.method === 'POST') audited = JSON.parse(String(gunzipSync(await buffer(request))))
      response.setHeader('content-type', 'application/json').end('{}')
    }).listen(0, '127.0.0.1')
    await once(registry, 'listening')
    const url = `http://127.0.0.1:${(registry.address() as AddressInfo).port}`
    await inProject('npm', 'audit', '--registry', url, '--noproxy', '127.0.0.1', '--no-update-notifier')
    await inProject('npm', 'ls', '--all')

    const maps = await Promise.all(shipped('dist/**/*.map').map((file) => readFile(installed(file), 'utf8')))
    const mapped = maps
      .join()
      .match(/(node_modules\/(@[^/]+\/)?[^/]+\/)+/g)!
      .map((path) => path.slice(0, -1))
    const unmapped = ['preact', 'uplot', 'd3-hierarchy', 'pino', 'undici', '@grpc/grpc-js', 'tldts-core'].map(
      (name) => `node_modules/${name}`
    )
    const notices = await readFile(installed('dist/THIRD-PARTY-LICENSES.txt'), 'utf8')
    const { components } = await readJson(installed('dist/sbom.cdx.json'))
    const listed = components.map(({ purl }: { purl: string }) => decodeURIComponent(purl))
    assert.ok(mapped.includes('node_modules/libp2p'))
    for (const folder of new Set([...mapped, ...unmapped])) {
      const { name, version } = JSON.parse(await readFile(join(root, folder, 'package.json'), 'utf8'))
      assert.ok(audited[name]?.includes(version), `${folder} is not audited`)
      assert.ok(listed.includes(`pkg:npm/${name}@${version}`), `${folder} is not in the SBOM`)
      assert.ok(notices.includes(`\n${name} ${version}\n`), `${folder} has no notice`)
    }
    for (const text of ['Permission is hereby granted', 'TERMS AND CONDITIONS FOR USE'])
      assert.ok(notices.includes(text))
  })

  it('ships an SBOM that is valid CycloneDX, and agrees with npm sbom', async () => {
    const sbom = await readJson(installed('dist/sbom.cdx.json'))
    const schema = (name: string) =>
      readJson(tool(`../@cyclonedx/cyclonedx-library/res/schema/${name}.SNAPSHOT.schema.json`))
    const ajv = new Ajv({ strict: false, validateFormats: false })
    for (const name of ['spdx', 'jsf-0.82'])
      ajv.addSchema(await schema(name), `http://cyclonedx.org/schema/${name}.SNAPSHOT.schema.json`)
    ajv.validate(await schema(`bom-${sbom.specVersion}`), sbom)
    assert.equal(ajv.errors, null)

    const command = ['sbom', '--sbom-format', 'cyclonedx']
    await inProject('npm', 'pkg', 'set', 'name=application', 'version=1.0.0')
    const { components, dependencies } = JSON.parse(await inProject('npm', ...command))
    const names = new Map<string, string>(components.map(({ purl, name }: Record<string, string>) => [purl, name]))
    for (const { purl, name } of sbom.components) assert.equal(names.get(purl), name)
    const usedBy = (name: string) =>
      dependencies.find(({ ref }: { ref: string }) => ref.startsWith(`${name}@`)).dependsOn
    assert.deepEqual(usedBy('@chainsafe/is-ip'), [])
    assert.match(usedBy('phoenix-mesh').join(), /phoenix-mesh-bundled@/)
    assert.match(usedBy('phoenix-mesh-bundled').join(), /,libp2p@/)
  })

  it('exports spans over gRPC', async () => {
    assert.equal(await node('grpc.js'), '/opentelemetry.proto.collector.trace.v1.TraceService/Export')
  })

  it('compiles and runs in CommonJS projects with older settings, without skipLibCheck', async () => {
    for (const flags of ['--module commonjs --target es2021', '--module node16 --target es2023 --lib es2023']) {
      assert.equal(await compileOlder(commonJs, flags), 'true function')
    }
  })

  it("runs in Jest with the manual's command", async () => {
    const command = fences(readRepositoryFile('docs/testing.md')).find(({ text }) => text.includes('jest'))!.text
    await writeFiles(join(project, 'jest'), {
      'package.json': '{}',
      'import.test.mjs': `import { createMesh } from 'phoenix-mesh/testing'${jestTest}`,
      'require.test.js': `const { createMesh } = require('phoenix-mesh/testing')${jestTest}`
    })
    const script = command.replace('npx jest', `${tool('jest')} --runInBand --json`)
    assert.equal(JSON.parse(await runIn(join(project, 'jest'), 'sh', '-c', script)).numPassedTests, 2)
  })

  it('tells Bun why it cannot run a node', async () => {
    const stderr = /Bun [\d.]+ cannot run a node, which needs the ChaCha20-Poly1305 cipher/
    await assert.rejects(inProject(tool('bun'), 'five-lines.js'), { stderr })
  })

  it('runs a program of five lines', async () => {
    assert.equal(await node('five-lines.js'), 'hello world')
  })

  /** Creates a CommonJS project for the oldest Node.js. Node.js and npx find the package in the parent folder. */
  async function tutorialProject(name: string): Promise<Project> {
    const folder = join(project, name)
    await mkdir(folder)
    await writeFile(join(folder, 'package.json'), '{ "type": "commonjs" }')
    const own = Object.entries(env).filter(([name]) => !/^(npm_|PHOENIX_)/i.test(name))
    const PATH = `${dirname(oldestNode())}${delimiter}${process.env.PATH}`
    // Without a terminal to ask on, npx would otherwise download a command that it does not find.
    return { folder, env: { ...Object.fromEntries(own), PATH, npm_config_yes: 'false' } }
  }

  needs('bash').it('runs both tutorials in one CommonJS project, on the oldest Node.js', async () => {
    const tutorial = await tutorialProject('tutorial')
    await followFirstMesh(tutorial)
    await followFirstJob(tutorial)
  })

  needs('bash').it('runs the second tutorial directly after phoenix init', async () => {
    const tutorial = await tutorialProject('first-job')
    await inProject(join(project, 'node_modules', '.bin', 'phoenix'), 'init', tutorial.folder)
    await followFirstJob(tutorial)
  })

  it('contains the target of every relative link in its Markdown files', async () => {
    const pages = shipped('**/*.md')
    assert.ok(pages.includes('docs/getting-started.md') && pages.includes('examples/agent-team/README.md'))
    const broken: string[] = []
    for (const page of pages) {
      const text = await readFile(installed(page), 'utf8')
      for (const [, target] of text.matchAll(/\]\((?!\w+:)([^)#\s]+)/g)) {
        const path = join(dirname(page), target!)
        if (path.startsWith('..') || !existsSync(installed(path))) broken.push(`${page}: ${target}`)
      }
    }
    assert.deepEqual(broken, [])
  })

  it('has examples that import only their own files, installed packages and those that their README names', async () => {
    const { dependencies, exports } = JSON.parse(await readFile(installed('package.json'), 'utf8'))
    const entries = Object.keys(exports).map((path) => `phoenix-mesh${path.slice(1)}`)
    const files = shipped('examples/*/*.{ts,js,mjs}')
    assert.ok(files.includes('examples/agent-team/main.ts'))
    for (const file of files) {
      const folder = installed(dirname(file))
      const readme = await readFile(join(folder, 'README.md'), 'utf8')
      const commands = readme.match(/(?<=npm install )[^`#\n]+/g) ?? []
      const named = commands.flatMap((words) => words.split(' ')).map((word) => word.replace(/@\d.*/, ''))
      const source = await readFile(installed(file), 'utf8')
      for (const [, name = ''] of source.matchAll(/(?:\bfrom |\bimport[ (]|import\.meta\.resolve\()'([^']+)'/g)) {
        const isOwn = name.startsWith('./') && existsSync(join(folder, name))
        const isInstalled = name.startsWith('node:') || entries.includes(name) || name in dependencies
        assert.ok(isOwn || isInstalled || named.includes(name), `${file} imports ${name}`)
      }
    }
  })

  it('provides the CLI: one command starts a node, one calls its agent and one serves the dashboard', async () => {
    const phoenix = join(project, 'node_modules', '.bin', 'phoenix')
    await inProject(phoenix, 'init')
    const host = spawn(oldestNode(), [phoenix, 'start', '--json', '--http', '127.0.0.1:0'], {
      cwd: project,
      env,
      stdio: ['ignore', 'pipe', 'ignore']
    })
    const ended = once(host, 'exit')
    try {
      const [announcement] = await Promise.race([once(host.stdout, 'data'), ended])
      const url = `${JSON.parse(announcement).endpoints[0]}/agents/greeter/requests?type=greet`
      const headers = { 'content-type': 'application/json' }
      assert.equal(await (await fetch(url, { method: 'POST', headers, body: '{"name":"x"}' })).json(), 'hello x')
      const asked = ['request', 'greeter', '{"name":"Ada"}', '--type', 'greet']
      assert.equal(await inProject(oldestNode(), phoenix, ...asked), 'hello Ada')
      await checkDashboard(phoenix)
    } finally {
      host.kill()
    }
    assert.deepEqual(await ended, [0, null])
  })

  it('provides the test kit', async () => {
    assert.equal(await inProject(oldestNode(), 'simulation.js'), '1,1')
  })

  it('loads optional features on first use, on the oldest Node.js', async () => {
    assert.equal(await inProject(oldestNode(), 'features.js'), 'true []\ntrue true\nsecret\nitem\n200 true')
  })

  it('shares its classes between entry points, and maps stack traces to the source', async () => {
    const printed = await inProject(process.execPath, '--enable-source-maps', 'bundled.js')
    assert.match(printed, /^true,true +at .*protocols\/.*\.ts:\d+/)
  })

  it('runs the MCP and A2A bridges in both directions, on the oldest Node.js', async () => {
    assert.equal(await inProject(oldestNode(), 'bridges.js'), 'hello tools_greeter_greet\nhello partner_greet')
  })

  it('tells an older Node.js which version it needs', async () => {
    await inProject('npm', 'install', '--prefer-offline', '--no-audit', '--prefix', 'older', 'node@18.20.8')
    const older = join(project, 'older', 'node_modules', '.bin', 'node')
    for (const entry of ['import.js', 'simulation.js', 'node_modules/.bin/phoenix']) {
      await assert.rejects(inProject(older, entry), /needs Node\.js 22.*this is 18/)
    }
  })

  it('exports the marks for Erlang terms', async () => {
    assert.equal(await inProject(process.execPath, 'erlang-marks.js'), 'atom,tuple')
  })

  it('provides types that compile in strict mode', () => checkTypes(project, 'typed.ts'))

  it("works with the application's own libp2p transport and service", async () => {
    await install(project, '@libp2p/websockets@10', '@libp2p/ping@3')
    await checkTypes(project, 'own-modules.ts')
    assert.equal(await node('own-modules.ts'), 'ws\ntrue true true\n1,2\ntrue\nNoValidAddressesError\ntrue')
  })

  it('provides phoenix-mesh/ai once the optional peer is installed', async () => {
    assert.ok(!existsSync(join(project, 'node_modules', 'ai')))
    await install(project, 'ai@7')
    assert.equal(await compileOlder(withAi, '--module commonjs --target es2022 --skipLibCheck'), 'function')
  })

  describe('and in a Next.js application that pnpm installs', () => {
    let app: Awaited<ReturnType<typeof temporaryFolder>>

    before(async () => {
      app = await temporaryFolder()
      await addWithPnpm(app.path, tarball, ...CHAT_PACKAGES)
    })

    after(() => app[Symbol.asyncDispose]())

    it('has its native code', async () => {
      assert.equal(await runIn(app.path, process.execPath, 'native.mjs'), 'sodium-native')
    })

    it("keeps the manual's node across a reload in next dev, and streams an answer", () => checkRecipeInDev(app.path))

    describe('with standalone output in another folder', () => {
      let site: Awaited<ReturnType<typeof startStandalone>> | undefined

      before(async () => {
        site = await startStandalone(app.path)
      })

      after(() => site?.disposeAsync())

      it('streams an answer', () => checkRecipeStandalone(site!.backend, site!.url))

      needs('chromium').it(
        'shows, saves and charges once through a reload, a stop, a broken stream and a deployment',
        () => checkChatInBrowser(site!.backend, site!.url)
      )
    })
  })

  describe('and the core package in another', () => {
    let core: string
    let coreTarball: string
    const inCore = (...args: string[]) => runIn(core, process.execPath, ...args)
    const PHOENIX = join('node_modules', '.bin', 'phoenix')
    const phoenix = (...args: string[]) => inCore(PHOENIX, ...args)

    before(async () => {
      // Not inside the first project, whose packages Node.js would find.
      core = await mkdtemp(join(tmpdir(), 'phoenix-mesh-core-'))
      const clone = join(project, 'repository')
      await install(clone, '--ignore-scripts')
      await runIn(clone, 'npm', 'run', 'pack:core', '--', '--pack-destination', core)
      coreTarball = join(core, (await readdir(core))[0]!)
      const programs = {
        'readme.js': readme,
        'job.js': redeployedJob,
        'application.js': application,
        'optional.js': optionalFeatures,
        'typed.ts': typed
      }
      for (const [name, text] of Object.entries(programs)) {
        await writeFile(join(core, name), text.replaceAll("'phoenix-mesh", "'phoenix-mesh-core"))
      }
      await writeFile(join(core, 'package.json'), '{ "private": true, "type": "module" }')
      await install(core, coreTarball)
    })

    after(() => rm(core, { recursive: true, force: true }))

    it('takes at most 80 MB', () => {
      const size = installedMiB(core)
      console.log(`phoenix-mesh-core: ${size} MB installed`)
      assert.ok(size <= 80, `${size} MB`)
    })

    it("runs the README's program and a job", async () => {
      assert.equal(await inCore('readme.js'), 'hello mesh\nno\nbroker\ndraft ready')
      assert.equal(await inCore('job.js'), 'v1 planned the report, and v2 wrote it')
    })

    it("runs in an application's esbuild bundle", () => checkBundles(core))

    it('provides types that compile in strict mode', () => checkTypes(core, 'typed.ts'))

    it('keeps the optional peer of phoenix-mesh/ai, and names itself in its SBOM', async () => {
      const own = (path: string) => readJson(join(core, 'node_modules', 'phoenix-mesh-core', path))
      const { peerDependencies, peerDependenciesMeta, version } = await own('package.json')
      assert.ok(peerDependencies.ai && peerDependenciesMeta.ai.optional)
      assert.equal((await own('dist/sbom.cdx.json')).metadata.component.purl, `pkg:npm/phoenix-mesh-core@${version}`)
    })

    it('installs again from its lock file', async () => {
      await runIn(core, 'npm', 'ci', '--prefer-offline', '--no-audit')
      assert.match(await runIn(core, 'npm', 'ls', '--all'), / libp2p@/)
    })

    it('runs a job in next dev, and in the standalone output of webpack', async () => {
      await using app = await temporaryFolder()
      await addWithPnpm(app.path, coreTarball)
      await checkCoreRoute(app.path, 'dev')
      await checkCoreRoute(app.path, 'webpack')
    })

    it('runs a job, which needs a data folder, under Yarn PnP', async () => {
      await using app = await temporaryFolder()
      const registry = await runIn(app.path, 'npm', 'config', 'get', 'registry')
      const settings = `npmRegistryServer: "${registry}"\nenableImmutableInstalls: false\n`
      const files = { 'package.json': '{}', 'yarn.lock': '', '.yarnrc.yml': settings, 'main.mjs': redeployedJob }
      await writeFiles(app.path, files)
      await runIn(app.path, tool('yarn'), 'add', `phoenix-mesh@file:${coreTarball}`)
      assert.ok(existsSync(join(app.path, '.pnp.cjs')))
      assert.equal(await runIn(app.path, tool('yarn'), 'node', 'main.mjs'), 'v1 planned the report, and v2 wrote it')
      const format = "require('phoenix-mesh/sbom.cdx.json').bomFormat"
      assert.equal(await runIn(app.path, tool('yarn'), 'node', '-p', format), 'CycloneDX')
    })

    it('reports the missing packages of a configuration in phoenix doctor', async () => {
      await writeFile(
        join(core, 'features.yaml'),
        'transports: { quic: true }\na2a: { agents: { x: "http://127.0.0.1:9/" } }'
      )
      const stdout = /failure +packages: .*A2A, QUIC.*\n.*npm install @a2a-js\/sdk@.* @chainsafe\/libp2p-quic@/
      await assert.rejects(phoenix('doctor', '--config', 'features.yaml'), { code: 1, stdout })
    })

    it('names the missing packages in the CLI', async () => {
      const failure = { code: 1, stderr: /MCP needs .* npm install @modelcontextprotocol\/client@\d/ }
      await assert.rejects(phoenix('mcp', 'host', 'files', '--', process.execPath, '--version'), failure)
      const host = spawn(process.execPath, [PHOENIX, 'start', '--json'], {
        cwd: core,
        env,
        stdio: ['ignore', 'pipe', 'ignore']
      })
      const ended = once(host, 'exit')
      try {
        await Promise.race([once(host.stdout, 'data'), ended])
        await assert.rejects(phoenix('mcp', 'serve', '--expose', '*'), failure)
      } finally {
        host.kill()
        await ended
      }
    })

    it('names the packages of each missing feature, and joins a mesh of full nodes once they are installed', async () => {
      const errors = (await inCore('optional.js')).split('\n')
      const named = errors.map(
        (line) => /^ERR_UNSUPPORTED (\w+) needs .*: npm install (.+)$/.exec(line) ?? assert.fail(line)
      )
      assert.deepEqual(
        named.map(([, feature]) => feature),
        ['MCP', 'A2A', 'QUIC', 'OpenTelemetry']
      )
      for (const [index, [, , packages]] of named.entries()) {
        await install(core, ...packages!.split(' '))
        assert.deepEqual((await inCore('optional.js')).split('\n'), errors.fill('ok', 0, index + 1))
      }
      assert.equal(await inProject(process.execPath, 'mixed-mesh.js', core), 'core full\ncore full')
    })
  })
})
