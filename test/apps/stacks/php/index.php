<?php
if (!isset($_REQUEST['key'])) exit('release ' . getenv('RELEASE'));
$path = '/var/www/html/' . basename($_REQUEST['key']);
if (isset($_POST['value']) && !file_put_contents($path, $_POST['value'])) http_response_code(500);
else readfile($path);
