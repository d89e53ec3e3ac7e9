# This script completes shoal in fish. The command computes the candidates, and fish quotes them.
function __shoal_complete
    set -l words (commandline --current-process --tokenize --cut-at-cursor)
    set -l typed (commandline --current-token --cut-at-cursor)
    set -l word (string unescape -- "$typed")
    set -l program (string replace --regex '^~' $HOME -- $words[1])
    type --query -- $program; or return
    set -l answer ($program __complete fish $words[2..] "$word" 2>/dev/null)
    if test "$answer[1]" = files
        __fish_complete_path (string replace --regex -- '^--[^=]+=' '' "$typed")
    else
        string join -- \n $answer[2..]
    end
end
complete --command shoal --no-files --arguments '(__shoal_complete)'
