// The rules for new JavaScript files. tools/lint-new-files selects the files.
import js from '@eslint/js';
import {defineConfig} from 'eslint/config';
import globals from 'globals';

const BROWSER = ['apps/console/page/**', 'docs/**'];

export default defineConfig(
  js.configs.recommended,
  {files: BROWSER.map(directory => `${directory}/*.js`), languageOptions: {globals: globals.browser}},
  {ignores: BROWSER, languageOptions: {globals: globals.node}},
);
