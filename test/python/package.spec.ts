import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { cp, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { temporaryFolder } from '../kit/folder.ts'
import { needs, packagePython } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { findProgram } from '../kit/search-path.ts'

const PACKAGE = join(ROOT, 'python')
const ENV = { ...process.env, MESH_NODE: process.execPath, PYTHONDONTWRITEBYTECODE: '1' }
const PYTEST = ['pytest', '-q', '-rs', '--tb=short', '-p', 'no:cacheprovider']
/** CI has every optional library, so a skipped test is a fault there. */
const ALL_PASSED = process.env['CI'] ? /^\d+ passed(?!.*skipped)/m : /^\d+ passed/m
/** The tests of code that reads annotations, bytecode or asyncio's state, and one run of a whole worker. */
const VERSION_SENSITIVE = ['annotations', 'cancellations', 'closures', 'manual', 'threads']

/** Resolves with the standard output. A failure has all output in its message. */
function run(program: string, args: string[], cwd: string): Promise<string> {
  return new Promise((resolve, reject) =>
    execFile(program, args, { cwd, env: ENV, maxBuffer: 2 ** 26 }, (error, stdout) =>
      error ? reject(new Error(`${error.message}\n${stdout}`)) : resolve(stdout)
    )
  )
}

const tool = (...args: string[]) => run(packagePython(), ['-m', ...args], PACKAGE)
const pytest = (...tests: string[]) => tool(...PYTEST, ...tests)

/** Installs with the environment's own hatchling and dependencies, so it needs no registry. */
async function assertInstalls(requirement: string, folder: string): Promise<void> {
  const target = join(folder, 'installed')
  await tool('pip', 'install', '--no-index', '--no-build-isolation', '--no-deps', '--target', target, requirement)
  const { version } = JSON.parse(await readFile(join(ROOT, 'package.json'), 'utf8'))
  assert.deepEqual((await readdir(target)).sort(), ['phoenix_mesh', `phoenix_mesh-${version}.dist-info`])
  assert.ok((await readdir(join(target, 'phoenix_mesh'))).includes('py.typed'))
  const program = `
import importlib.metadata, sys, phoenix_mesh
print(phoenix_mesh.__version__, importlib.metadata.requires("phoenix-mesh"), {"pydantic", "pytest"} & set(sys.modules))`
  const printed = await run(packagePython(), ['-c', program], target)
  assert.equal(printed, `${version} ['httpx<1,>=0.27', 'websockets>=15'] set()\n`)
  const fixtures = await run(packagePython(), ['-m', 'pytest', '--fixtures', '-p', 'no:cacheprovider'], target)
  assert.match(fixtures, /^mesh_node /m, 'pytest finds the plugin')
}

function copyPackage(folder: string): Promise<void> {
  return cp(PACKAGE, join(folder, 'python'), { recursive: true, filter: (path) => !/_cache$|__pycache__$/.test(path) })
}

needs('package-python').describe('the Python package', function () {
  this.timeout(1_800_000)

  it('passes ruff [fast]', async () => {
    assert.match(await tool('ruff', 'check', '--no-cache'), /^All checks passed/)
    assert.match(await tool('ruff', 'format', '--check', '--no-cache'), /^\d+ files already formatted/)
  })

  it('passes mypy in strict mode [slow]', async () => {
    assert.match(await tool('mypy'), /^Success/)
  })

  it('runs the steps of a job through a gateway [fast]', async () => {
    assert.match(await pytest('tests/test_worker.py::test_every_attempt_gets_the_decoded_copy[channel]'), /^1 passed/m)
  })

  it('passes pytest [slow]', async () => {
    assert.match(await pytest(), ALL_PASSED)
  })

  needs('newest-python').it('passes the tests that depend on the version with the newest Python [slow]', async () => {
    const files = VERSION_SENSITIVE.map((name) => `tests/test_${name}.py`)
    assert.match(await run(findProgram('newest-python')!, ['-m', ...PYTEST, ...files], PACKAGE), ALL_PASSED)
  })

  it('installs from node_modules in a project that ignores that folder [slow]', async () => {
    await using folder = await temporaryFolder()
    await writeFile(join(folder.path, '.gitignore'), 'node_modules\n*.py\n')
    await copyPackage(join(folder.path, 'node_modules/phoenix-mesh'))
    await assertInstalls(join(folder.path, 'node_modules/phoenix-mesh/python'), folder.path)
  })

  needs('git').it('installs from a git URL [slow]', async () => {
    await using folder = await temporaryFolder()
    const repository = join(folder.path, 'repository')
    await copyPackage(repository)
    const settings = ['user.name=Test', 'user.email=test@example.com', 'commit.gpgsign=false'].flatMap((one) => [
      '-c',
      one
    ])
    for (const args of [['init'], ['add', '.'], [...settings, 'commit', '-m', 'Add the package']])
      await run('git', args, repository)
    await assertInstalls(`phoenix-mesh @ git+${pathToFileURL(repository)}#subdirectory=python`, folder.path)
  })
})
