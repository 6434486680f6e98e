import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** The releases from which `npm run upgrade:record` records fixtures, oldest first. */
export const COMMITS: Readonly<Record<string, string>> = {
  '0.2.0': 'e5577e1b862c0d5146826aa225b15dd18a5aae33',
  '0.3.0': '4290d05de3e325f6a3de7adf5256bf1bf3bc8321',
  '0.4.0': '9435899f9d077cac434063b4f0a4435e05697622',
  '0.5.0': '3d1718cee1e23de5aa5b277402e8a37457938d09'
}
/** The benchmarks' baseline, and the only release that tests run. */
export const LATEST_RELEASE: string = Object.values(COMMITS).at(-1)!

const REPOSITORY = join(import.meta.dirname, '..')
const COMPLETE_MARKER = '.installed'

/**
 * Returns the root of a runnable copy of the release, with the dependencies of its own lock file. Import
 * `src/index.ts` or run `src/cli/main.ts` from there.
 *
 * The first call needs the git history and the npm registry. The copy is cached in the temporary directory, because
 * Node.js does not run TypeScript under `node_modules/.cache`. Several processes may call this at the same time.
 */
export function releaseRoot(commit: string): string {
  if (process.env['TEST_OFFLINE'] !== undefined) {
    throw new Error('A release is installed from the npm registry. Add "[slow]" to the title of this test.')
  }
  // Fail without these programs even if the copy is cached. Otherwise a test that does not declare them would fail
  // only when it is the first caller.
  for (const program of ['git', 'tar']) execFileSync(program, ['--version'])
  const root = join(tmpdir(), `phoenix-release-${commit}`)
  if (!existsSync(join(root, COMPLETE_MARKER))) install(root, commit)
  if (process.getuid !== undefined && statSync(root).uid !== process.getuid()) {
    throw new Error(`${root} belongs to another user. Set TMPDIR to a directory of your own.`)
  }
  return root
}

function install(root: string, commit: string): void {
  const staging = mkdtempSync(`${root}-`)
  try {
    execFileSync('tar', ['-x', '-C', staging], { input: archive(commit) })
    // A release that bundles its libraries lists them as development dependencies.
    const bundles = 'bundleDependencies' in JSON.parse(readFileSync(join(staging, 'package.json'), 'utf8'))
    const scope = bundles ? '--include=dev' : '--omit=dev'
    execFileSync('npm', ['ci', scope, '--ignore-scripts', '--no-audit', '--no-fund'], { cwd: staging })
    writeFileSync(join(staging, COMPLETE_MARKER), '')
    publish(staging, root)
  } finally {
    rmSync(staging, { recursive: true, force: true })
  }
}

function archive(commit: string): Buffer {
  try {
    return execFileSync('git', ['archive', commit], { cwd: REPOSITORY, maxBuffer: Infinity, stdio: 'pipe' })
  } catch (cause) {
    throw new Error(`Cannot read commit ${commit}. In a shallow clone, run "git fetch --unshallow".`, {
      cause
    })
  }
}

function publish(staging: string, root: string): void {
  try {
    renameSync(staging, root)
  } catch (cause) {
    // Another process may have finished first.
    if (existsSync(join(root, COMPLETE_MARKER))) return
    throw new Error(`${root} holds an incomplete copy of the release. Delete it and try again.`, { cause })
  }
}
