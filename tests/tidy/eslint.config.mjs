// lint.py copies this file to where it installs ESLint. The patterns are relative to the top folder.

import js from '@eslint/js';
import globals from 'globals';

export default [
  js.configs.recommended,
  { rules: { eqeqeq: 'error', 'no-var': 'error', 'prefer-const': 'error', 'no-unused-vars': ['error', { argsIgnorePattern: '^_' }] } },
  { files: ['web/**/*.js'], languageOptions: { globals: globals.browser } },
  // The programs in tests/apps have no extension.
  { files: ['**/*.{js,mjs}', '**/!(*.*)'], ignores: ['web/**'], languageOptions: { globals: globals.node } },
];
