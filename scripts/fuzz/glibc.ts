/** Finds a way to run Node.js with a C library recent enough for Jazzer.js. */

import { spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { createRequire } from 'node:module'

/** The Jazzer.js binary needs glibc 2.38 and GCC 13's libstdc++. Its package has no source to rebuild it from. */
const BINARY = createRequire(import.meta.url).resolve('@jazzer.js/fuzzer')

export const MISSING = `@jazzer.js/core needs glibc 2.38 and the libstdc++ of GCC 13, as in Debian 13 and Ubuntu 24.04.
On an older system, install a second copy and point FUZZ_GLIBC to it:

  micromamba create -y -p ~/glibc -c conda-forge sysroot_linux-64=2.39 libstdcxx
  export FUZZ_GLIBC=~/glibc
`

/** Returns a Node.js command that can load Jazzer.js, or undefined if glibc is too old. */
export function nodeForJazzer(): readonly string[] | undefined {
  return [[process.execPath], ...loaderCommands()].find(([node, ...before]) => {
    return spawnSync(node!, [...before, '-e', `require(${JSON.stringify(BINARY)})`]).status === 0
  })
}

/** Commands that use the dynamic loader in FUZZ_GLIBC instead of the system's. */
function loaderCommands(): string[][] {
  const folder = process.env['FUZZ_GLIBC']
  if (folder === undefined) return []
  const [loader] = globSync(`${folder}/*/sysroot/lib64/ld-linux-*`)
  if (loader === undefined) throw new Error(`FUZZ_GLIBC: no sysroot in ${folder}`)
  return [[loader, '--library-path', `${loader.slice(0, loader.lastIndexOf('/'))}:${folder}/lib`, process.execPath]]
}
